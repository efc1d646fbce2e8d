# The output is empty if the node does not run.
- name: Read the revision of the running node
  ansible.builtin.shell: |
    pid=$(systemctl show --value --property=MainPID objstore.service)
    [ "$pid" = 0 ] || { echo running; tr '\0' '\n' <"/proc/$pid/environ" | sed -n 's/^OBJSTORE_REVISION=//p'; }
  register: objstore_process
  changed_when: false
