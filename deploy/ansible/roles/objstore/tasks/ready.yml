# A node that has exited ends the wait.
- name: Wait until the node passes its health check
  ansible.builtin.shell: |
    systemctl is-active --quiet objstore || { {{ objstore_print_journal }} objstore; exit 2; }
    objstore healthcheck --check {{ objstore_health_check | default('ready') }} || exit 1
  register: objstore_ready
  until: objstore_ready.rc != 1
  retries: "{{ objstore_retries }}"
  delay: 2
  changed_when: false
