# A node serves only at format level 5 or above, and only beside release 0.6 or later. releases.yml has read the hosts.
- name: Judge the releases and the format level
  vars:
    reports: "{{ ansible_play_hosts | map('extract', hostvars, ['objstore_releases', 'results']) | flatten }}"
  ansible.builtin.command:
    argv: >-
      {{ [ansible_playbook_python, role_path ~ '/files/check-upgrade', 'judge']
         + (['--accept-unknown'] if objstore_is_on.accept_unknown_release else []) }}
    stdin: "{{ dict(reports | map(attribute='item') | zip(reports | map(attribute='stdout', default=''))) | to_json }}"
  delegate_to: localhost
  become: false
  run_once: true
  register: objstore_verdict
  changed_when: false
  failed_when: false

- name: Refuse a cluster that cannot be updated one node at a time
  ansible.builtin.fail: {msg: "{{ objstore_verdict.stderr | default(objstore_verdict.msg) }}"}
  run_once: true
  when: objstore_verdict.rc | default(1) != 0
