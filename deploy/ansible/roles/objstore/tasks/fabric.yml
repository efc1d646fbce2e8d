# Status 2 is FAIL or no adapter, and 64 and 70 mean that the check did not run. A driver may hide settings, so UNKNOWN passes.
- name: Check the fabric before RDMA is turned on
  ansible.builtin.shell: |
    ulimit -l unlimited
    install -d /var/lib/objstore
    {{ objstore_environment.splitlines() | select('match', 'OBJ_(S3_)?RDMA') | join(' ') }} \
      objstore pfc-check host --state /var/lib/objstore {{ objstore_pfc_check_flags }}
  register: objstore_fabric
  failed_when: objstore_fabric.rc not in [0, 1, 3, 4]
  changed_when: false
  when: objstore_settings.OBJ_RDMA_INTERNODE | default(false) | string | lower | trim not in ['false', 'off', 'no', '0', '']
