objstore_secrets: "{{ [inventory_dir, objstore_secrets_dir | expanduser] | path_join }}"
objstore_package_file: "{{ [inventory_dir, objstore_package | expanduser] | path_join }}"
objstore_retries: "{{ [objstore_timeout | int // 2, 1] | max }}"
objstore_host: "{{ '[%s]' % objstore_address if ':' in objstore_address else objstore_address }}"
objstore_listen_flags: --internode {{ objstore_host }}:9002 --gossip {{ objstore_host }}:7946

objstore_environment: "{{ lookup('ansible.builtin.template', 'settings.env.j2') }}"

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
