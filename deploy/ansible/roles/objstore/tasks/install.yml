# Unknown never counts as absent: a host that does not answer may be a member.
- name: Refuse to create a second cluster
  vars:
    objstore_absent: "{{ groups.objstore | difference(ansible_play_hosts) }}"
  ansible.builtin.assert:
    that:
      - objstore_absent | length == 0
      - (objstore_secrets ~ '/credentials.json') is not exists
      - objstore_found | selectattr('objstore_was_member') | length == 0
    fail_msg: >-
      No member of a cluster was found, but one may exist. To extend it, include its first node in any --limit, start its members and
      mount their drives.
      To create a cluster, every host must answer, without --limit (missing: {{ objstore_absent | join(', ') or 'none' }}).
      An earlier cluster must have left neither
      {{ objstore_secrets }}/credentials.json nor /etc/objstore/objstore.env.cluster on any host.
    quiet: true
  when: objstore_members | length == 0
  run_once: true

# The first start makes the secret permanent. An existing cluster ignores the setting.
- name: Refuse a shell's variable as root's secret
  ansible.builtin.assert:
    that: objstore_settings.OBJ_ROOT_SECRET_KEY | default('') | string is not search('[$]([{]\w+[}:]|[(]\w+[)])|^[$][A-Z_][A-Z0-9_]*$')
    fail_msg: Nothing expands the variable in OBJ_ROOT_SECRET_KEY. Give the secret itself, or use Ansible's env lookup.
    quiet: true
  when: objstore_members | length == 0

# A member whose system disk was reinstalled counts as new too. What an interrupted objstore init has left belongs to objstore.
- name: Refuse data folders that are not mounted, or that hold other files
  ansible.builtin.shell: |
    for dir in {{ objstore_dirs | map('quote') | join(' ') }}; do
      [ "$(findmnt -fno TARGET -T "$dir" || echo /)" != / ] || { echo "$dir is not on a drive of its own; mount one" >&2; exit 1; }
      [ ! -e "$dir/objstore.json" ] || continue
      entries=$(find "$dir/" -mindepth 1 -maxdepth 1 ! -name lost+found -printf '%u:%f\n') || exit 1
      foreign=$(printf '%s\n' "$entries" | sed -n '/^objstore:/d; s/^[^:]*://p' | head -n 3 | paste -sd ' ')
      [ -z "$foreign" ] || { echo "$dir holds files that are not objstore's, such as $foreign; use an empty folder" >&2; exit 1; }
    done
  changed_when: false
  when: objstore_is_new

- ansible.builtin.import_tasks: check.yml

- name: Require the root credential
  ansible.builtin.assert:
    that: objstore_admins | length > 0 or (objstore_secrets ~ '/credentials.json') is exists
    fail_msg: >-
      A cluster exists on {{ objstore_members | join(', ') }}, but neither a host that answered nor {{ objstore_secrets }} has its
      credentials.json. Restore that folder, or start the first node and include it in any --limit.
    quiet: true
  when: objstore_found | selectattr('objstore_clusters') | length > 0
  run_once: true

# A node whose service keeps failing gets the corrected inventory too.
- name: Prepare the new hosts
  when: objstore_needs_setup
  block:
    - ansible.builtin.import_tasks: package.yml

    # After a reinstallation, the service's user may have another number. Only that user's files change hands, the folder itself last.
    - name: Give the data folders to the service
      ansible.builtin.shell: |
        set -e
        for dir in {{ objstore_dirs | map('quote') | join(' ') }}; do
          cd "$dir"
          [ "$(stat -c %U .)" != objstore ] || continue
          [ ! -e objstore.json ] ||
            find . -xdev -mindepth 1 -path ./lost+found -prune -o -uid "$(stat -c %u .)" -exec chown -h objstore:objstore {} +
          chown objstore:objstore .
        done
      changed_when: true
      when: objstore_is_new

    - ansible.builtin.import_tasks: fabric.yml

- ansible.builtin.import_tasks: keys.yml

- ansible.builtin.import_tasks: settings.yml
  when: objstore_needs_setup

# Without flags, init finishes an interrupted first start, or only records the cluster's ID. Its standard output has the root keys.
- name: Create the cluster
  ansible.builtin.shell: objstore init {{ '' if objstore_is_member else '--bootstrap-expect %d' % groups.objstore | length }} >/dev/null
  when: objstore_is_new and inventory_hostname in (objstore_members or groups.objstore[:1])
  changed_when: true

- ansible.builtin.import_tasks: folders.yml
  when: objstore_is_new

- name: Save the cluster's ID on the control host
  ansible.builtin.copy: {content: "{{ objstore_clusters | first }}\n", dest: "{{ objstore_secrets }}/cluster-id", mode: "0644"}
  when: inventory_hostname == objstore_admin
  delegate_to: localhost
  become: false

- ansible.builtin.import_tasks: start.yml
  vars: {objstore_verb: "{{ 'restart' if objstore_failing else 'start' }}"}
  when: objstore_is_member and not objstore_running

- ansible.builtin.import_tasks: credential.yml
  when: inventory_hostname == objstore_admin and objstore_credentials == ''

# An outdated copy must not replace the control host's.
- name: Try the root credential
  ansible.builtin.shell: |
    error=$(objstore admin node list --dir {{ objstore_credentials | dirname | quote }} 2>&1 >/dev/null) && exit
    echo "$error" >&2
    case $error in *InvalidAccessKeyId* | *SignatureDoesNotMatch*) ;; *) exit 1 ;; esac
    echo "Delete credentials.json in this host's data folders, and put the current one in" {{ objstore_secrets | quote }} >&2
    exit 2
  register: objstore_tried
  until: objstore_tried.rc != 1
  retries: "{{ [objstore_retries | int, 30] | min }}"
  delay: 2
  changed_when: false
  when: inventory_hostname == objstore_admin

# The control host's copy must be readable without the node key.
- name: Save the root credential on the control host
  when: inventory_hostname == objstore_admin
  block:
    - name: Unseal it in memory
      ansible.builtin.shell: |
        {{ objstore_require_copy_command }}
        rm -rf {{ objstore_credential_dir }}; mkdir -m 700 {{ objstore_credential_dir }} &&
          objstore cluster copy-credential {{ objstore_credentials | dirname | quote }} {{ objstore_credential_dir }}
      when: objstore_node_key_ids | length > 0
      changed_when: false
    - name: Fetch it
      ansible.builtin.fetch:
        src: "{{ objstore_credential_dir ~ '/credentials.json' if objstore_node_key_ids else objstore_credentials }}"
        dest: "{{ objstore_secrets }}/"
        flat: true
      no_log: true
  always:
    - name: Delete it from memory
      ansible.builtin.file: {path: "{{ objstore_credential_dir }}", state: absent}
      when: objstore_node_key_ids | length > 0
      changed_when: false

- ansible.builtin.import_tasks: growth.yml
  when: inventory_hostname == objstore_admin and groups.objstore | length >= 3 and objstore_members | length < objstore_found | length

- ansible.builtin.import_tasks: join.yml
  when: objstore_is_new and not objstore_is_member

- ansible.builtin.import_tasks: folders.yml
  when: objstore_is_new

- ansible.builtin.import_tasks: start.yml
  vars: {objstore_verb: restart}
  when: objstore_join is not skipped

- name: Start the node at every boot
  ansible.builtin.systemd: {name: objstore, enabled: true}

- ansible.builtin.import_tasks: ready.yml
  vars: {objstore_health_check: cluster}
  when: not objstore_running

- ansible.builtin.import_tasks: credential.yml
  when: inventory_hostname == groups.objstore[0] and objstore_credentials == ''

- ansible.builtin.import_tasks: profile.yml
  when: inventory_hostname == objstore_admin and objstore_growth_file is exists

- ansible.builtin.import_tasks: backup.yml
  when: inventory_hostname == groups.objstore[0]

- name: Name the members that differ from the inventory
  ansible.builtin.debug: {msg: This node has another package or other settings. Run update.yml to change it.}
  when: objstore_outdated and not objstore_needs_setup and objstore_running

- ansible.builtin.import_tasks: status.yml
  vars: {objstore_accepted_statuses: [0]}
  when: inventory_hostname == objstore_admin
