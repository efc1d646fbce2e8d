# Reads the state of a host, and changes nothing.

# A minimal Debian has no sudo, and Ansible would call it even for root unless the inventory names the user.
- name: Do without sudo if the login is root
  ansible.builtin.set_fact: {ansible_become: false}
  when: ansible_facts.effective_user_id == 0

- ansible.builtin.import_tasks: variables.yml

- name: Check the inventory
  ansible.builtin.assert:
    that:
      - not ansible_check_mode
      - objstore_package is search('[.](deb|rpm)$')
      - objstore_dirs | length > 0
      - objstore_dirs | reject('match', '/') | length == 0
      - objstore_address | length > 0
    fail_msg: >-
      Set objstore_package to a deb or rpm, objstore_dirs to a list of absolute paths, and objstore_address if there is no
      default route. Omit --check.
    quiet: true

- name: Require the package
  ansible.builtin.assert:
    that: objstore_package_file is file
    fail_msg: "{{ objstore_package_file }} does not exist. Set objstore_package to the name of the file that make dist has built."
    quiet: true

- name: Read the package
  ansible.builtin.stat: {path: "{{ objstore_package_file }}", checksum_algorithm: sha256, follow: true}
  register: objstore_package_stat
  delegate_to: localhost
  become: false

- ansible.builtin.import_tasks: folders.yml

- ansible.builtin.import_tasks: process.yml

- name: Read the environment file
  ansible.builtin.shell: "[ ! -e /etc/objstore/objstore.env ] || cat /etc/objstore/objstore.env"
  register: objstore_file
  changed_when: false
  no_log: true

# A new setting would restart every node of an existing cluster. So a cluster gets the defaults only if it is new, or if all its
# system disks are. Later runs learn from the members that it has them.
# A host that has run a node tells for itself whether it is sealed, because the sealing of a cluster can be under way.
- name: Find the cluster's defaults
  vars:
    is_first_run: "{{ objstore_members | length == 0 }}"
    member_files: "{{ objstore_found | selectattr('objstore_is_member') | map(attribute='objstore_file.stdout', default='') }}"
    is_reinstalled: "{{ objstore_found | length == groups.objstore | length and not member_files | select('search', '(?m)^OBJSTORE_DIRS=.*/') }}"
  ansible.builtin.set_fact:
    objstore_has_defaults: "{{ is_first_run or is_reinstalled or objstore_defaults_mark in member_files | join }}"
    objstore_is_sealed: "{{ is_first_run or (objstore_node_key_ids if objstore_has_run else objstore_cluster_key_ids) | length > 0 }}"

# A block that was edited by hand keeps its revision, so its text is compared too.
- name: Compare the host with the inventory
  ansible.builtin.set_fact:
    objstore_outdated: "{{ objstore_revision not in objstore_process.stdout_lines or objstore_block not in objstore_file.stdout }}"
    objstore_is_new: "{{ not objstore_has_run or objstore_file.stdout is not search('(?m)^OBJSTORE_DIRS=.*/') }}"
    objstore_internode: "{{ objstore_host }}:9002"
