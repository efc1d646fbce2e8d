# Creates the cluster, or adds the hosts that are not members yet. It restarts no running node, and may be repeated.
#
#   ansible-playbook -i inventory.yml install.yml
- ansible.builtin.import_playbook: discover.yml

# A host that could not be reached above takes no part.
- name: Install the cluster
  hosts: objstore
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_role: {name: objstore, tasks_from: install}
