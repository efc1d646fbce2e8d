# The block stands at the end of the file, so it overrides the lines above it. The installed version checks the result first.
- name: Write the settings
  ansible.builtin.blockinfile:
    path: /etc/objstore/objstore.env
    block: "{{ objstore_environment }}OBJSTORE_REVISION={{ objstore_revision }}"
    validate: >-
      sh -ac '. "$0" && exec setpriv --reuid=objstore --regid=objstore --init-groups
      objstore config --drives {{ objstore_dirs | length }} >/dev/null' %s
  register: objstore_written
  ignore_errors: true
  no_log: true

- name: Report invalid settings
  ansible.builtin.fail: {msg: "{{ objstore_written.msg }}"}
  when: objstore_written is failed
