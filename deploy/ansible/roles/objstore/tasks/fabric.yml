# Status 2 is FAIL or no adapter, and 64 and 70 mean that the check did not run. A driver may hide settings, so UNKNOWN passes.
# A failure is not saved, because it would keep the node from starting with its present settings too.
- name: Check the fabric before RDMA is turned on
  ansible.builtin.shell: |
    ulimit -l unlimited
    state=$(mktemp -d)
    trap 'rm -r "$state"' EXIT
    {{ objstore_environment.splitlines() | select('match', 'OBJ_(S3_)?RDMA') | join(' ') }} \
      objstore pfc-check host --state "$state" {{ objstore_pfc_check_flags }}
    case $? in
      0 | 1 | 3 | 4) install -d -m 755 /var/lib/objstore && install -m 644 "$state/pfc-check.json" /var/lib/objstore/ ;;
      *) exit 1 ;;
    esac
  changed_when: false
  when: objstore_settings.OBJ_RDMA_INTERNODE | default(false) | lower | trim in objstore_true + ['unchecked']
