# After a rollback, the command may not find out the port's scheme by itself.
- name: Wait until the node is ready
  ansible.builtin.shell: objstore healthcheck || objstore healthcheck --endpoint https://127.0.0.1:9000
  register: objstore_ready
  until: objstore_ready.rc == 0
  retries: "{{ objstore_retries }}"
  delay: 2
  changed_when: false
