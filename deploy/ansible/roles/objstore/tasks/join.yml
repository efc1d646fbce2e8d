# no_log hides a task's error along with the token, so the last task prints it.
- name: Create a token
  ansible.builtin.command:
    argv: "{{ ['objstore', 'cluster', 'token'] + (['--replace', objstore_replaces | string] if objstore_replaces != '' else []) }}"
  delegate_to: "{{ objstore_admin }}"
  register: objstore_token
  until: objstore_token.rc == 0 or objstore_token.attempts | default(0) >= 10
  retries: 10
  delay: 2
  failed_when: false
  changed_when: true
  no_log: true

- name: Join the cluster
  ansible.builtin.command:
    argv: [objstore, init, --join, "{{ hostvars[objstore_admin].objstore_internode }}", --token-file, "-"]
    stdin: "{{ objstore_token.stdout }}"
  register: objstore_join
  when: objstore_token.rc == 0
  failed_when: false
  changed_when: true
  no_log: true

- name: Report a failed join
  ansible.builtin.fail:
    msg: >-
      {{ objstore_join.stderr | default(objstore_token.stderr) }}
      {{ '' if objstore_replaces else "If this host takes the place of a lost node, set objstore_replaces to that node's name." }}
  when: objstore_join.rc | default(1) != 0
