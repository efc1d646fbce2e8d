objstore_secrets: "{{ [inventory_dir, objstore_secrets_dir | expanduser] | path_join }}"
objstore_package_file: "{{ [inventory_dir, objstore_package | expanduser] | path_join }}"
objstore_retries: "{{ [objstore_timeout | int // 2, 1] | max }}"
objstore_host: "{{ '[%s]' % objstore_address if ':' in objstore_address else objstore_address }}"

objstore_environment: "{{ lookup('ansible.builtin.template', 'settings.env.j2') }}"

# The revision is written to the environment file last. A process that has it thus runs the right package with the right
# settings, wherever an earlier run was interrupted.
objstore_revision: "{{ (objstore_package_stat.stat.checksum ~ objstore_environment) | hash('sha256') }}"

# Of the hosts that answered: the members, and those that have the root credential.
objstore_members: "{{ objstore_found | selectattr('objstore_is_member') | map(attribute='inventory_hostname') }}"
objstore_admins: "{{ objstore_found | selectattr('objstore_credentials') | map(attribute='inventory_hostname') }}"
objstore_found: "{{ groups.objstore | map('extract', hostvars) | selectattr('objstore_is_member', 'defined') }}"
objstore_admin: "{{ objstore_admins | first | default(inventory_hostname) }}"
objstore_no_admin: >-
  No host that answered has the root credential. Start the first node, and include it in --limit. If it is lost, copy
  {{ objstore_secrets }}/credentials.json into a data folder of another member, with the owner objstore and mode 0600.
