- name: Read the data folders
  ansible.builtin.find:
    paths: "{{ objstore_dirs }}"
    patterns: [objstore.json, plan.json, credentials.json, meta]
    file_type: any
  register: objstore_files

- name: Look for the record that objstore init leaves on the system disk
  ansible.builtin.stat: {path: /etc/objstore/objstore.env.cluster, get_checksum: false, get_mime: false, get_attributes: false}
  register: objstore_record

- name: Classify the host
  vars:
    paths: "{{ objstore_files.files | map(attribute='path') | sort }}"
  ansible.builtin.set_fact:
    objstore_was_member: "{{ objstore_record.stat.exists }}"
    objstore_is_member: "{{ paths | length > 0 }}"
    objstore_has_run: "{{ 'meta' in paths | map('basename') }}"
    objstore_credentials: "{{ paths | select('search', '/credentials[.]json$') | first | default('') }}"
