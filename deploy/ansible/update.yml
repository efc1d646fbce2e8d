# Gives each member the inventory's package and settings, and restarts those that change, one at a time.
# It ends at the first node that may not stop or does not come back. Repeat it to continue.
# It changes nothing if the cluster's format level is below 5, or a member is older than release 0.6.
# It never finalizes an upgrade, because that cannot be undone.
#
#   ansible-playbook -i inventory.yml update.yml
- ansible.builtin.import_playbook: discover.yml

- name: Find the members' releases
  hosts: objstore
  gather_facts: false
  tasks:
    - ansible.builtin.import_role: {name: objstore, tasks_from: releases}

- name: Prepare the update
  hosts: objstore
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Refuse hosts that are not members
      ansible.builtin.assert:
        that: not objstore_is_new
        fail_msg: No node has run on this host. Mount its drives, or run install.yml first.
        quiet: true
    - ansible.builtin.import_role: {name: objstore, tasks_from: check}
    - ansible.builtin.import_role: {name: objstore, tasks_from: upgradable}
    - ansible.builtin.import_role: {name: objstore, tasks_from: keys}
    - ansible.builtin.import_role: {name: objstore, tasks_from: fabric}
      when: objstore_outdated
    # If an earlier run left a node unable to serve, the same change must not reach the next one.
    - ansible.builtin.import_role: {name: objstore, tasks_from: ready}
      when: not objstore_outdated and not objstore_is_on.force_restart

- name: Restart one node at a time
  hosts: objstore
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - ansible.builtin.include_role: {name: objstore, tasks_from: restart}
      when: objstore_outdated

- name: Report the result
  hosts: objstore
  become: true
  gather_facts: false
  tasks:
    - name: Say if the backups differ from the inventory
      ansible.builtin.debug: {msg: This node's backups are not set up as the inventory says. Run install.yml to change them.}
      when: inventory_hostname == groups.objstore[0] and objstore_backup_line not in objstore_file.stdout_lines
    - ansible.builtin.import_role: {name: objstore, tasks_from: status}
      vars: {objstore_accepted_statuses: [0, 3]}
      when: inventory_hostname in objstore_admins[:1]
