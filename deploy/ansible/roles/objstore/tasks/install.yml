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
      No member of a cluster was found, but one may exist. To extend it, start its members and mount their drives.
      To create a cluster, every host must answer, without --limit (missing: {{ objstore_absent | join(', ') or 'none' }}).
      An earlier cluster must have left neither
      {{ objstore_secrets }}/credentials.json nor /etc/objstore/objstore.env.cluster on any host.
    quiet: true
  when: objstore_members | length == 0
  run_once: true

# A member whose system disk was reinstalled counts as new too.
- name: Prepare the new hosts
  when: objstore_is_new
  block:
    - name: Refuse data folders whose drives are not mounted
      ansible.builtin.shell: |
        for dir in {{ objstore_dirs | map('quote') | join(' ') }}; do
          [ "$(findmnt -fno TARGET -T "$dir" || echo /)" != / ] || { echo "$dir is not on a drive of its own; mount one" >&2; exit 1; }
        done
      changed_when: false
    - ansible.builtin.import_tasks: package.yml
    - name: Give the data folders to the service
      ansible.builtin.shell: test "$(stat -Lc %U {{ item | quote }})" = objstore || chown -RH objstore:objstore {{ item | quote }}
      changed_when: true
      loop: "{{ objstore_dirs }}"
    - ansible.builtin.import_tasks: fabric.yml

- ansible.builtin.import_tasks: keys.yml

- ansible.builtin.import_tasks: settings.yml
  when: objstore_is_new

# Without flags, init finishes an interrupted first start, or only records the cluster's ID. Its standard output has the root keys.
- name: Create the cluster
  ansible.builtin.shell: objstore init {{ '' if objstore_is_member else '--bootstrap-expect %d' % groups.objstore | length }} >/dev/null
  when: objstore_is_new and inventory_hostname in (objstore_members or groups.objstore[:1])
  changed_when: true

- ansible.builtin.import_tasks: folders.yml

- name: Start the members
  ansible.builtin.systemd: {name: objstore, state: started, enabled: true}
  when: objstore_is_member

- name: Require the root credential
  ansible.builtin.assert: {that: objstore_admins | length > 0, fail_msg: "{{ objstore_no_admin }}", quiet: true}
  run_once: true

- name: Save the root credential on the control host
  ansible.builtin.fetch: {src: "{{ objstore_credentials }}", dest: "{{ objstore_secrets }}/", flat: true}
  when: inventory_hostname == objstore_admin
  no_log: true

- ansible.builtin.import_tasks: join.yml
  when: not objstore_is_member

- name: Wait until the cluster serves
  ansible.builtin.command: objstore healthcheck --check cluster
  register: objstore_serving
  until: objstore_serving.rc == 0
  retries: "{{ objstore_retries }}"
  delay: 2
  changed_when: false
  when: objstore_process.stdout == ''

- ansible.builtin.import_tasks: backup.yml
  when: inventory_hostname == objstore_admin

- name: Name the members that differ from the inventory
  ansible.builtin.debug: {msg: This node has another package or other settings. Run update.yml to change it.}
  when: objstore_outdated and objstore_process.stdout != ''
