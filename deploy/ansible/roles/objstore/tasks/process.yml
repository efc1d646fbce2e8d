# The output is empty if the node does not run. It has the revision only if a restart would give the same one.
- name: Read the revision of the running node
  ansible.builtin.shell: |
    pid=$(systemctl show --value --property=MainPID objstore.service)
    [ "$pid" != 0 ] || exit 0
    echo running
    line=$(grep -z ^OBJSTORE_REVISION= "/proc/$pid/environ" | tr -d '\0')
    if [ -e "$(readlink "/proc/$pid/exe")" ] && grep -qxF "$line" /etc/objstore/objstore.env; then echo "${line#*=}"; fi
  register: objstore_process
  changed_when: false
