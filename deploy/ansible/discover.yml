# The first steps of install.yml and update.yml. They change nothing.

# Ansible itself reports success if no host matches, as after a mistyped -i.
- name: Require the hosts
  hosts: localhost
  gather_facts: false
  tasks:
    - ansible.builtin.assert:
        that: groups.objstore | default([]) | length > 0
        fail_msg: The inventory has no host in the group objstore. Check the file after -i, and the group's name in it.
        quiet: true

- name: Find the members
  hosts: objstore
  gather_subset: [min, network]
  tasks:
    - ansible.builtin.import_role: {name: objstore, tasks_from: discover}
      become: true
