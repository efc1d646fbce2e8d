# The node copies the file to its other folders at its next start. Without a node key, every drive reveals root's secret anyway.
- name: Restore the root credential from the control host
  ansible.builtin.copy:
    src: "{{ objstore_secrets }}/credentials.json"
    dest: "{{ objstore_own_dirs | first }}/credentials.json"
    owner: objstore
    group: objstore
    mode: "0600"
    force: false
  diff: false
  when: objstore_node_key_ids | length == 0

# A deleted file stays in the drive's free blocks, so the readable copy goes no further than memory.
- name: Restore it to a sealed node
  when: objstore_node_key_ids | length > 0
  block:
    - name: Copy it to memory
      ansible.builtin.copy:
        src: "{{ objstore_secrets }}/credentials.json"
        dest: "{{ objstore_credential_dir }}/"
        mode: "0600"
        directory_mode: "0700"
      diff: false
    - name: Seal it
      ansible.builtin.shell: |
        {{ objstore_require_copy_command }}
        objstore cluster copy-credential {{ objstore_credential_dir }} {{ objstore_own_dirs | first | quote }}
      changed_when: true
  always:
    - name: Delete it from memory
      ansible.builtin.file: {path: "{{ objstore_credential_dir }}", state: absent}

- ansible.builtin.import_tasks: folders.yml
