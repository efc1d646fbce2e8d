# Creates the cluster, or adds the hosts that are not members yet. It restarts no node, and may be repeated at any time.
#
#   ansible-playbook -i inventory.yml install.yml
- name: Find the members
  hosts: objstore
  gather_subset: [min, network]
  tasks:
    - ansible.builtin.import_role: {name: objstore, tasks_from: discover}
      become: true

# A host that could not be reached above takes no part.
- name: Install the cluster
  hosts: objstore
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_role: {name: objstore, tasks_from: install}
