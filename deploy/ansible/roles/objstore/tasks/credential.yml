# The node copies the file to its other folders at its next start.
- name: Restore the root credential from the control host
  ansible.builtin.copy:
    src: "{{ objstore_secrets }}/credentials.json"
    dest: "{{ objstore_own_dirs | first }}/credentials.json"
    owner: objstore
    group: objstore
    mode: "0600"
    force: false
  diff: false

- ansible.builtin.import_tasks: folders.yml
