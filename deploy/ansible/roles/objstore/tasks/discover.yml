# Reads the state of a host, and changes nothing.

# A minimal Debian has no sudo, and Ansible would call it even for root unless the inventory names the user.
- name: Do without sudo if the login is root
  ansible.builtin.set_fact: {ansible_become: false}
  when: ansible_facts.effective_user_id == 0

- name: Check the inventory
  ansible.builtin.assert:
    that:
      - not ansible_check_mode
      - objstore_package is search('[.](deb|rpm)$')
      - objstore_dirs is not string and objstore_dirs | length > 0
      - objstore_address | length > 0
    fail_msg: Set objstore_package to a deb or rpm, objstore_dirs to a list, and objstore_address if there is no default route. Omit --check.
    quiet: true

- name: Read the package
  ansible.builtin.stat: {path: "{{ objstore_package_file }}", checksum_algorithm: sha256, follow: true}
  register: objstore_package_stat
  failed_when: not objstore_package_stat.stat.exists
  delegate_to: localhost
  become: false

- ansible.builtin.import_tasks: folders.yml

- ansible.builtin.import_tasks: process.yml

- name: Read the cluster's ID, and whether the service is configured
  ansible.builtin.shell: |
    for dir in {{ objstore_dirs | map('quote') | join(' ') }}; do
      sed -n 's/.*"cluster_id": *"\([^"]*\)".*/cluster \1/p' "$dir/objstore.json" 2>/dev/null
    done
    ! grep -qs '^OBJSTORE_DIRS=.*/' /etc/objstore/objstore.env || echo configured
  register: objstore_identity
  changed_when: false

- name: Compare the host with the inventory
  ansible.builtin.set_fact:
    objstore_outdated: "{{ objstore_revision not in objstore_process.stdout_lines }}"
    objstore_clusters: "{{ objstore_identity.stdout_lines | select('match', 'cluster ') | unique }}"
    objstore_is_new: "{{ not objstore_has_run or 'configured' not in objstore_identity.stdout_lines }}"
    objstore_internode: "{{ objstore_host }}:9002"

- name: Refuse hosts of different clusters
  ansible.builtin.assert:
    that: objstore_found | map(attribute='objstore_clusters', default=[]) | flatten | unique | length <= 1
    fail_msg: The hosts belong to more than one cluster. This one has {{ objstore_clusters | join(', ') or 'none' }}. Correct the inventory.
    quiet: true
