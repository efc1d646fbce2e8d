# Other programs also have files named meta, plan.json or credentials.json, so those names alone prove nothing.
- name: Read the data folders
  ansible.builtin.shell: |
    for dir in {{ objstore_dirs | map('quote') | join(' ') }}; do
      [ -e "$dir/objstore.json" ] || [ "$(stat -c %U "$dir/plan.json" 2>/dev/null)" = objstore ] || continue
      echo "folder $dir"
      sed -En 's/.*"(cluster_id|node)": *"?([0-9a-f]*).*/\1 \2/p' "$dir/objstore.json" 2>/dev/null
      cat "$dir/node.json" "$dir/plan.json" 2>/dev/null | sed -En 's/.*"(node_key_id)": *"([0-9a-f]*).*/\1 \2/p'
      [ ! -e "$dir/meta" ] || echo has-run
      [ ! -e "$dir/credentials.json" ] || echo "credentials $dir/credentials.json"
    done
    for file in /usr/local/bin/objstore /etc/systemd/system/objstore.service /usr/local/lib/systemd/system/objstore.service; do
      [ ! -f "$file" ] || echo "shadow $file"
    done
    [ ! -e /etc/objstore/objstore.env.cluster ] || echo was-member
    [ ! -e /etc/objstore/backup.key.pub ] || echo "backup-key $(grep -o '^age1[0-9a-z]*' /etc/objstore/backup.key.pub)."
  register: objstore_files
  changed_when: false

- name: Classify the host
  vars:
    text: "{{ objstore_files.stdout }}"
  ansible.builtin.set_fact:
    objstore_was_member: "{{ 'was-member' in objstore_files.stdout_lines }}"
    objstore_has_run: "{{ 'has-run' in objstore_files.stdout_lines }}"
    objstore_is_member: "{{ text is search('(?m)^folder ') }}"
    objstore_own_dirs: "{{ text | regex_findall('(?m)^folder (.*)') }}"
    objstore_clusters: "{{ text | regex_findall('(?m)^cluster_id (.*)') | unique }}"
    objstore_nodes: "{{ text | regex_findall('(?m)^node (.*)') | unique }}"
    objstore_node_key_ids: "{{ text | regex_findall('(?m)^node_key_id (.*)') | unique }}"
    objstore_credentials: "{{ text | regex_findall('(?m)^credentials (.*)') | first | default('') }}"
    objstore_node_backup_keys: "{{ text | regex_findall('(?m)^backup-key (.*)[.]') }}"
