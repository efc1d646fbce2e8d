# The failures are reported last, so that no listener stays behind.
- name: Check that the hosts reach each other
  vars:
    python: ["{{ ansible_facts.python.executable }}", "-"]
    script: "{{ lookup('ansible.builtin.file', role_path ~ '/files/check-ports') }}"
    others: "{{ ansible_play_hosts | reject('eq', inventory_hostname) | map('extract', hostvars) | list }}"
  block:
    - name: Listen on the node's ports
      ansible.builtin.command:
        argv: "{{ python + ['listen', groups.objstore | length | string, objstore_listen_flags ~ ' ' ~ objstore_flags] }}"
        stdin: "{{ script }}"
      register: objstore_listener
      changed_when: false
      failed_when: false

    - name: Connect to the other hosts
      ansible.builtin.command:
        argv: >-
          {{ python + ['connect']
             + others | map(attribute='objstore_listener') | selectattr('rc', 'eq', 0) | map(attribute='stdout_lines') | flatten }}
        stdin: "{{ script }}"
      register: objstore_connected
      changed_when: false
      failed_when: false

    - name: Stop listening
      ansible.builtin.command: {argv: "{{ python + ['stop'] }}", stdin: "{{ script }}"}
      changed_when: false

    - name: Report what cannot be reached
      ansible.builtin.fail: {msg: "{{ objstore_listener.stderr }} {{ objstore_connected.stderr }}"}
      when: objstore_listener.rc != 0 or objstore_connected.rc != 0
