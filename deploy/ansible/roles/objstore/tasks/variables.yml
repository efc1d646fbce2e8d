# A misspelt or misread variable can do lasting harm, because some settings are fixed when the cluster forms.
# hostvars omits the role's own variables. It does have the results of tasks, so a second playbook of the same run skips this.
- name: Check the variables
  when: objstore_package_stat is not defined
  any_errors_fatal: true # otherwise the other hosts would be changed
  vars:
    objstore_defaults_file: "{{ role_path }}/defaults/main.yml"
    objstore_known: "{{ lookup('ansible.builtin.file', objstore_defaults_file) | regex_findall('(?m)^objstore_[a-z0-9_]+') }}"
  block:
    # The next task hides its errors along with the values, so this one reports an undefined variable.
    - name: Expand their templates
      ansible.builtin.assert: {that: "query('ansible.builtin.vars', *objstore_known) | to_json is string", quiet: true}

    - name: Check their names and types
      ansible.builtin.command:
        argv: >-
          {{ [ansible_playbook_python, role_path ~ '/files/check-inventory', objstore_defaults_file, playbook_dir ~ '/discover.yml']
             + ansible_inventory_sources }}
        stdin: >-
          {{ {'names': hostvars[inventory_hostname] | list,
              'values': dict(objstore_known | zip(query('ansible.builtin.vars', *objstore_known)))} | to_json }}
      register: objstore_checked
      delegate_to: localhost
      become: false
      changed_when: false
      failed_when: false
      no_log: true

    - name: Report invalid variables
      ansible.builtin.fail: {msg: "{{ objstore_checked.stderr_lines | default('check-inventory did not run on the control host.') }}"}
      when: objstore_checked.rc | default(1) != 0
