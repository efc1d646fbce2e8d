# objstore init leaves objstore.env.cluster on the system disk.
- name: Read the data folders
  ansible.builtin.find:
    paths: "{{ objstore_dirs + ['/etc/objstore'] }}"
    patterns: [objstore.json, plan.json, credentials.json, meta, objstore.env.cluster]
    file_type: any
  register: objstore_files

- name: Classify the host
  vars:
    found: "{{ objstore_files.files | map(attribute='path') | sort }}"
    paths: "{{ found | reject('match', '/etc/objstore/') }}"
  ansible.builtin.set_fact:
    objstore_was_member: "{{ '/etc/objstore/objstore.env.cluster' in found }}"
    objstore_is_member: "{{ paths | length > 0 }}"
    objstore_has_run: "{{ 'meta' in paths | map('basename') }}"
    objstore_credentials: "{{ paths | select('search', '/credentials[.]json$') | first | default('') }}"
