# A cluster that began on one drive has no parity. The run that grows it to three or more hosts gives it the profile for their number.
# After the joins, such a cluster looks like any other. So a file on the control host says that the work is due, and outlasts a failed run.
- name: Ask whether the cluster outgrows its single copies
  ansible.builtin.command:
    argv: ["{{ ansible_facts.python.executable }}", "-", needed, "{{ objstore_credentials | dirname }}"]
    stdin: "{{ lookup('ansible.builtin.file', role_path ~ '/files/protect-data') }}"
  register: objstore_outgrows
  changed_when: false

- name: Record that on the control host
  ansible.builtin.copy: {content: "The next run of install.yml sets the erasure profile.\n", dest: "{{ objstore_growth_file }}", mode: "0644"}
  when: objstore_outgrows.stdout == 'yes'
  delegate_to: localhost
  become: false
