# If the status cannot be read, update.yml relies on its other checks.
- name: Wait until the members reach every host
  ansible.builtin.command:
    argv: >-
      {{ [ansible_facts.python.executable, '-', objstore_credentials | dirname, 'https' if objstore_is_on.https else 'http',
          [objstore_timeout | int, 120] | min | string] + ansible_play_hosts | map('extract', hostvars, 'objstore_nodes') | flatten }}
    stdin: "{{ lookup('ansible.builtin.file', role_path ~ '/files/report-status') }}"
  register: objstore_report
  changed_when: false
  failed_when: false

- name: Show the cluster's status
  ansible.builtin.debug:
    msg: >-
      {{ objstore_report.stdout_lines + objstore_report.stderr_lines + objstore_profile.stdout_lines | default([])
         + objstore_backup.stderr_lines | default([]) }}
  failed_when: objstore_report.rc not in objstore_accepted_statuses
