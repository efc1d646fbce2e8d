# After a rollback, the command may not find out the port's scheme by itself. A node that has exited ends the wait.
- name: Wait until the node passes its health check
  vars:
    check: objstore healthcheck --check {{ objstore_health_check | default('ready') }}
  ansible.builtin.shell: |
    systemctl is-active --quiet objstore || { {{ objstore_print_journal }} objstore; exit 2; }
    {{ check }} || {{ check }} --endpoint https://127.0.0.1:9000 2>/dev/null || exit 1
  register: objstore_ready
  until: objstore_ready.rc != 1
  retries: "{{ objstore_retries }}"
  delay: 2
  changed_when: false
