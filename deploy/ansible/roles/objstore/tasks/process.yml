# A service that keeps failing has a process now and then, so only ActiveState tells whether the node runs.
# The revision is printed only if a restart would give the same one. The node holds the lock of each folder that it uses.
- name: Read the state of the service
  ansible.builtin.shell: |
    eval "$(systemctl show --property=ActiveState,SubState,NRestarts,MainPID objstore.service)"
    case $ActiveState,$SubState,$NRestarts in
      active,*) echo running ;;
      failed,* | activating,auto-restart* | activating,*,[1-9]*) echo failing; exit ;;
      *) exit 0 ;;
    esac
    line=$(grep -z ^OBJSTORE_REVISION= "/proc/$MainPID/environ" | tr -d '\0')
    if [ -e "$(readlink "/proc/$MainPID/exe")" ] && grep -qxF "$line" /etc/objstore/objstore.env; then echo "${line#*=}"; fi
    find "/proc/$MainPID/fd" -lname '*/lock' -printf '%l\n' 2>/dev/null | while IFS= read -r lock; do
      for dir in {{ objstore_dirs | map('quote') | join(' ') }}; do
        [ ! "$dir/lock" -ef "$lock" ] || continue 2
      done
      [ ! -e "${lock%lock}objstore.json" ] || echo "unlisted ${lock%/lock}"
    done
  register: objstore_process
  changed_when: false
