# A node that was down at the beginning may have started since.
- ansible.builtin.import_tasks: process.yml

# The package is installed only when the node may stop, because a crash would start the new version at any time.
# With one or two nodes, every stop causes an outage, and waiting cannot change that answer.
- name: Wait until the node may stop
  when: objstore_running and not objstore_is_on.force_restart
  ansible.builtin.shell: |
    systemctl is-active --quiet objstore || exit 0
    answer=$(objstore healthcheck --check stop 2>&1) && exit
    status=$?
    echo "$answer" >&2
    case {{ groups.objstore | length }}:$answer in
      [12]:*afterwards,*) echo "With fewer than three nodes, set objstore_force_restart to accept that." >&2; exit 4 ;;
    esac
    exit $status
  register: objstore_stop
  until: objstore_stop.rc != 1
  retries: "{{ objstore_retries }}"
  delay: 2
  changed_when: false

- ansible.builtin.import_tasks: package.yml

- ansible.builtin.import_tasks: settings.yml

- ansible.builtin.import_tasks: start.yml
  vars: {objstore_verb: restart}

- ansible.builtin.import_tasks: ready.yml
