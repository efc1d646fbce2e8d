objstore_secrets: "{{ [inventory_dir, objstore_secrets_dir | expanduser] | path_join }}"
objstore_package_file: "{{ [inventory_dir, objstore_package | expanduser] | path_join }}"
objstore_retries: "{{ [objstore_timeout | int // 2, 1] | max }}"
objstore_host: "{{ '[%s]' % objstore_address if ':' in objstore_address else objstore_address }}"
objstore_listen_flags: --internode {{ objstore_host }}:9002 --gossip {{ objstore_host }}:7946

# Ansible's filter bool reads y and enabled as false. discover.yml refuses what is neither true nor false.
objstore_true: ["true", "t", "yes", "y", "on", "1", "enable", "enabled"]
objstore_is_on:
  https: "{{ objstore_https | lower | trim in objstore_true }}"
  create_ca: "{{ objstore_create_ca | lower | trim in objstore_true }}"
  backup_key_offline: "{{ objstore_backup_key_offline | lower | trim in objstore_true }}"
  retire_profiles: "{{ objstore_retire_profiles | lower | trim in objstore_true }}"
  force_restart: "{{ objstore_force_restart | lower | trim in objstore_true }}"
  accept_unknown_release: "{{ objstore_accept_unknown_release | lower | trim in objstore_true }}"

objstore_environment: "{{ lookup('ansible.builtin.template', 'settings.env.j2') }}"

# What the playbooks add to the inventory's settings. A value from the operator wins, also one outside the playbooks' block.
objstore_defaults: >-
  {{ dict(([['OBJ_BACKUP_MAX_AGE', '6h']] if objstore_has_defaults else [])
          + ([['OBJ_NODE_KEY_FILE', '/etc/objstore/node.key']] if objstore_is_sealed else []))
     | dict2items | rejectattr('key', 'in', objstore_given_settings) | items2dict }}
objstore_given_settings: >-
  {{ objstore_settings | dict2items | rejectattr('value', 'none') | map(attribute='key') | list
     + objstore_manual_lines | regex_findall('(?m)^[ \t]*(OBJ_\w+)[ \t]*=[ \t]*["\x27]?[^"\x27\s]') }}
objstore_manual_lines: "{{ objstore_file.stdout | regex_replace('(?s)' ~ objstore_begin ~ '.*?' ~ objstore_end, '') }}"
objstore_defaults_mark: "# install.yml created this cluster, so it has the defaults for new clusters."

objstore_node_key: "{{ objstore_secrets }}/node.key"
objstore_uses_saved_node_key: "{{ 'OBJ_NODE_KEY_FILE' in objstore_defaults }}"
objstore_cluster_key_ids: "{{ objstore_found | map(attribute='objstore_node_key_ids') | flatten | unique }}"
objstore_all_key_files: "{{ objstore_key_files + ([objstore_node_key] if objstore_uses_saved_node_key else []) }}"

# The readable root credential passes through this folder, which is in memory. The shell command refuses nodes of release 0.6.
objstore_credential_dir: /run/objstore-credential
objstore_require_copy_command: >-
  objstore cluster --help | grep -q copy-credential ||
  { echo "This release cannot copy the root credential of a sealed cluster. Run update.yml with a newer package first." >&2; exit 1; }

objstore_growth_file: "{{ objstore_secrets }}/profile-due"

# The revision is written to the environment file last. A process that has it thus runs the right package with the right
# settings, wherever an earlier run was interrupted.
objstore_revision: "{{ (objstore_package_stat.stat.checksum ~ objstore_environment) | hash('sha256') }}"

# The playbooks' part of the environment file.
objstore_begin: "# BEGIN ANSIBLE MANAGED BLOCK"
objstore_end: "# END ANSIBLE MANAGED BLOCK"
objstore_block: "{{ objstore_begin }}\n{{ objstore_environment }}OBJSTORE_REVISION={{ objstore_revision }}\n{{ objstore_end }}"

# Of the hosts that answered: the members, and those that have the root credential.
objstore_members: "{{ objstore_found | selectattr('objstore_is_member') | map(attribute='inventory_hostname') }}"
objstore_admins: "{{ objstore_found | selectattr('objstore_credentials') | map(attribute='inventory_hostname') }}"
objstore_found: "{{ groups.objstore | map('extract', hostvars) | selectattr('objstore_is_member', 'defined') }}"
objstore_admin: "{{ (objstore_admins + objstore_members) | first | default(inventory_hostname) }}"

objstore_running: "{{ 'running' in objstore_process.stdout_lines }}"
objstore_failing: "{{ 'failing' in objstore_process.stdout_lines }}"
objstore_needs_setup: "{{ objstore_is_new or objstore_failing }}"

# A shell command, to be followed by a unit's name.
objstore_print_journal: journalctl --sync; journalctl >&2 --no-pager --output=cat --lines=15 --unit

objstore_public_key: >-
  {{ lookup('ansible.builtin.file', objstore_secrets ~ '/backup.key.pub') | regex_findall('(?m)^age1[0-9a-z]*') | join
     if (objstore_secrets ~ '/backup.key.pub') is exists else '' }}
objstore_key_id: "{{ (objstore_public_key | hash('sha256'))[:16] }}"
objstore_backup_line: >-
  OBJSTORE_BACKUP_FLAGS="{{ objstore_backup_dir | quote }} --key-file /etc/objstore/backup.key.pub --keep {{ objstore_backup_keep }}"
