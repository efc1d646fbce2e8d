# Every host passes these checks before the first change to any host.

- name: Refuse hosts of different clusters
  vars:
    file: "{{ objstore_secrets }}/cluster-id"
    saved: "{{ [lookup('ansible.builtin.file', file)] if file is exists else [] }}"
  ansible.builtin.assert:
    that: (objstore_found | map(attribute='objstore_clusters') | flatten + saved) | unique | length <= 1
    fail_msg: >-
      The hosts and {{ objstore_secrets }} belong to more than one cluster. This host has {{ objstore_clusters | join(', ') or 'none' }},
      and that folder {{ saved | join or 'none' }}. Correct the inventory, and give each cluster its own objstore_secrets_dir.
    quiet: true

# Only this command shows a group's value of a variable that a host has too. It fails if it needs a vault's password.
- name: Read the groups' settings
  ansible.builtin.command:
    argv: >-
      {{ [ansible_playbook_python, '-m', 'ansible.cli.inventory', '--list', '--export']
         + ansible_inventory_sources | map('regex_replace', '^', '--inventory=') | list }}
  environment: {ANSIBLE_ASK_VAULT_PASS: "false"}
  register: objstore_inventory
  delegate_to: localhost
  become: false
  run_once: true
  changed_when: false
  failed_when: false
  no_log: true

- name: Refuse to drop a group's settings
  vars:
    exported: "{{ objstore_inventory.stdout | from_json | dict2items | selectattr('key', 'in', group_names + ['all']) }}"
    dropped: >-
      {{ exported | map(attribute='value.vars.objstore_settings', default={}) | select('mapping') | map('list') | flatten
         | select('match', 'OBJ_') | reject('in', objstore_settings) | unique }}
  ansible.builtin.assert:
    that: dropped | length == 0
    fail_msg: >-
      This host's objstore_settings replace those of its group, so it would lose {{ dropped | join(', ') }}. Keep the settings in
      one place, and use a variable for each value that differs. The value null omits a setting.
    quiet: true
  when: objstore_inventory.rc == 0

- name: Refuse a setting that the environment file has too
  vars:
    assignment: '(?m)^[ \t]*(OBJ_\w+)[ \t]*=[ \t]*["'']?(.*?)["'']?[ \t\r]*$'
    wanted: "{{ objstore_environment | regex_findall(assignment) }}"
    manual: "{{ objstore_manual_lines | regex_findall(assignment) }}"
    twice: "{{ manual | reject('in', wanted) | map('first') | select('in', wanted | map('first') | list) | unique }}"
  ansible.builtin.assert:
    that: twice | length == 0
    fail_msg: >-
      The inventory and /etc/objstore/objstore.env give different values to {{ twice | join(', ') }}. Put the right value in the
      inventory, and delete the line that is outside the playbook's block in that file.
    quiet: true

- name: Refuse to leave out a drive that is in use
  vars:
    unlisted: "{{ objstore_process.stdout | regex_findall('(?m)^unlisted (.*)') }}"
  ansible.builtin.assert:
    that: unlisted | length == 0
    fail_msg: The node uses {{ unlisted | join(', ') }}, which objstore_dirs lacks. Add it, or stop the node to continue without it.
    quiet: true

- name: Refuse files that would run in place of the package's
  vars:
    shadows: "{{ objstore_files.stdout | regex_findall('(?m)^shadow (.*)') }}"
  ansible.builtin.assert:
    that: shadows | length == 0
    fail_msg: >-
      The package would have no effect, because of {{ shadows | join(' and ') }}. See "Switch to the package" in
      docs/operations/install-by-hand.md.
    quiet: true

- name: Refuse to change the CA of an existing cluster
  ansible.builtin.assert:
    that: objstore_members | length == 0 or (objstore_secrets ~ '/ca.key') is exists or objstore_is_on.create_ca
    fail_msg: >-
      A cluster exists on {{ objstore_members | join(', ') }}, but {{ objstore_secrets }} has no CA, and clients would not trust a new
      one. Restore that folder, or set objstore_certificate, objstore_https or objstore_create_ca.
    quiet: true
  when: objstore_is_on.https and objstore_certificate | length == 0
  run_once: true

- name: Check that a given certificate is valid and has its key
  ansible.builtin.shell: |
    file={{ [inventory_dir, objstore_certificate | expanduser] | path_join | quote }}
    openssl x509 -in "$file" -noout -checkend 0 &&
      test "$(openssl x509 -in "$file" -noout -pubkey)" = "$(openssl pkey -in "$file" -passin pass: -pubout)"
  when: objstore_is_on.https and objstore_certificate | length > 0
  delegate_to: localhost
  become: false
  changed_when: false

# A node needs only the public key, so it would go on taking backups that nobody can open. The secret key never goes to a node:
# its file names the public key in a comment, by its ID or, if age-keygen wrote it, in full.
- name: Require the key that opens the backups
  vars:
    file: "{{ objstore_secrets }}/backup.key"
    secret: "{{ lookup('ansible.builtin.file', file) if file is exists else '' }}"
    complete: "{{ secret is search('(?m)^AGE-SECRET-KEY-(PQ-)?1[0-9A-Z]{58}\\s*$') }}"
  ansible.builtin.assert:
    that:
      - objstore_public_key | length > 0
      - objstore_node_backup_keys in [[], [objstore_public_key]]
      - objstore_is_on.backup_key_offline or (complete and (objstore_key_id in secret or objstore_public_key in secret))
    fail_msg: >-
      Nobody could open the backups: {{ file }} or its .pub file is missing or damaged, or is not the key that this host uses.
      Restore both. If you keep the secret key elsewhere, set objstore_backup_key_offline. If it is lost, so are the existing backups.
      To start a new key, move {{ file }}* and this host's /etc/objstore/backup.key.pub away, and run install.yml.
    quiet: true
  when: objstore_node_backup_keys | length > 0 or file is exists or (file ~ '.pub') is exists

# The members' folders name their key by the start of its digits' SHA-256. A new key would open none of them.
- name: Require the node key of a sealed cluster
  vars:
    text: "{{ lookup('ansible.builtin.file', objstore_node_key) if objstore_node_key is exists else '' }}"
    hashes: "{{ text | lower | regex_replace('#.*', '') | regex_findall('[0-9a-f]{64}') | map('hash', 'sha256') }}"
  ansible.builtin.assert:
    that: hashes | select('match', objstore_cluster_key_ids | join('|')) | length > 0
    fail_msg: >-
      The cluster is sealed with the node key {{ objstore_cluster_key_ids | join(' or ') }}, but {{ objstore_node_key }} is missing or
      lacks it. Restore that file, or copy it from a member, where OBJ_NODE_KEY_FILE names it.
    quiet: true
  when: objstore_uses_saved_node_key and objstore_members | length > 0

- ansible.builtin.import_tasks: ports.yml
