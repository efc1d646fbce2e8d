- name: Start or restart the service
  ansible.builtin.shell: systemctl {{ objstore_verb }} objstore || { {{ objstore_print_journal }} objstore; exit 1; }
  changed_when: true
