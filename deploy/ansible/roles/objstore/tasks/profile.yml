# This finishes what growth.yml has recorded.
- name: Set the profile for the new size, and retire the older ones
  ansible.builtin.command:
    argv: >-
      {{ [ansible_facts.python.executable, '-', 'apply', objstore_credentials | dirname, objstore_timeout | int | string,
          objstore_is_on.retire_profiles | lower] + ansible_play_hosts | map('extract', hostvars, 'objstore_nodes') | flatten }}
    stdin: "{{ lookup('ansible.builtin.file', role_path ~ '/files/protect-data') }}"
  register: objstore_profile
  changed_when: true

- name: Record that the growth has ended
  ansible.builtin.file: {path: "{{ objstore_growth_file }}", state: absent}
  delegate_to: localhost
  become: false
