# Every member counts for upgradable.yml, so one host also reads those outside a --limit. They have no facts, so they are assumed
# to have its login and Python. With run_once or any_errors_fatal, Ansible would end the play at a host that is unreachable.
- name: Read the release and the format level
  ansible.builtin.command:
    argv: "{{ [ansible_facts.python.executable, '-', 'report'] + hostvars[item].objstore_dirs | default(objstore_dirs) }}"
    stdin: "{{ lookup('ansible.builtin.file', role_path ~ '/files/check-upgrade') }}"
  loop: "{{ [inventory_hostname] + (groups.objstore | difference(ansible_play_hosts) if inventory_hostname == ansible_play_hosts[0] else []) }}"
  delegate_to: "{{ item }}"
  become: "{{ ansible_facts.effective_user_id != 0 }}"
  register: objstore_releases
  ignore_unreachable: true
  changed_when: false
  failed_when: false
