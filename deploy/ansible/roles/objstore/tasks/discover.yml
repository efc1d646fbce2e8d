# Reads the state of a host, and changes nothing.

# A minimal Debian has no sudo, and Ansible would call it even for root unless the inventory names the user.
- name: Do without sudo if the login is root
  ansible.builtin.set_fact: {ansible_become: false}
  when: ansible_facts.effective_user_id == 0

# hostvars omits the role's own variables. It does have the results of tasks, so a second playbook of the same run skips this.
- name: Refuse unknown variables
  vars:
    known: "{{ lookup('ansible.builtin.file', role_path ~ '/defaults/main.yml') | regex_findall('(?m)^objstore_[a-z0-9_]+') }}"
    unknown: "{{ hostvars[inventory_hostname] | list | select('match', 'objstore_') | reject('in', known) | list }}"
  ansible.builtin.assert:
    that: unknown | length == 0
    fail_msg: >-
      Unknown variable: {{ unknown | join(', ') }}. {{ role_path }}/defaults/main.yml lists those that the playbooks read.
      Give your own variables another prefix.
    quiet: true
  when: objstore_package_stat is not defined

- name: Check the inventory
  ansible.builtin.assert:
    that:
      - not ansible_check_mode
      - objstore_package is search('[.](deb|rpm)$')
      - objstore_dirs is not string and objstore_dirs | length > 0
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

# A block that was edited by hand keeps its revision, so its text is compared too.
- name: Compare the host with the inventory
  ansible.builtin.set_fact:
    objstore_outdated: "{{ objstore_revision not in objstore_process.stdout_lines or objstore_block not in objstore_file.stdout }}"
    objstore_is_new: "{{ not objstore_has_run or objstore_file.stdout is not search('(?m)^OBJSTORE_DIRS=.*/') }}"
    objstore_internode: "{{ objstore_host }}:9002"
