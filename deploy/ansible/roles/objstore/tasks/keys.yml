- name: Create the folder for secrets on the control host
  ansible.builtin.file: {path: "{{ objstore_secrets }}", state: directory, mode: "0700"}
  delegate_to: localhost
  become: false
  run_once: true

# Without a node key, every drive would hold root's secret in plaintext. A key from an interrupted run is kept.
- name: Prepare the secrets of a new cluster
  when: objstore_members | length == 0
  delegate_to: localhost
  become: false
  block:
    - name: Keep them out of git
      ansible.builtin.copy: {content: "*\n", dest: "{{ objstore_secrets }}/.gitignore", mode: "0644", force: false}
      run_once: true
    - name: Create the node key
      ansible.builtin.shell:
        cmd: set -e; umask 077; openssl rand -hex 32 >node.key.new; sync node.key.new; mv node.key.new node.key
        chdir: "{{ objstore_secrets }}"
        creates: node.key
      when: objstore_uses_saved_node_key
      throttle: 1

- name: Issue the certificates
  when: objstore_is_on.https and objstore_certificate | length == 0
  delegate_to: localhost
  become: false
  block:
    - name: Create the CA
      ansible.builtin.command:
        argv: [sh, "{{ role_path }}/files/issue-certificate", "{{ objstore_secrets }}"]
      register: objstore_issued
      changed_when: objstore_issued.stdout != ''
      throttle: 1
    # The S3 and admin ports listen on every address, and status may show any of them.
    - name: Issue or renew the node's certificate
      ansible.builtin.command:
        argv: >-
          {{ ['sh', role_path ~ '/files/issue-certificate', objstore_secrets, inventory_hostname]
             + ([inventory_hostname, objstore_address] + ansible_facts.all_ipv4_addresses | default([]) | sort
                + objstore_certificate_names) | unique }}
      register: objstore_issued
      changed_when: objstore_issued.stdout != ''

# One file holds both, so a running node never reads a new certificate with the old key.
- name: Install the certificate and its key
  ansible.builtin.copy:
    src: >-
      {{ [inventory_dir, objstore_certificate | expanduser] | path_join if objstore_certificate
         else '%s/nodes/%s.pem' % (objstore_secrets, inventory_hostname) }}
    dest: /etc/objstore/tls.pem
    group: objstore
    mode: "0640"
  diff: false
  when: objstore_is_on.https

# A node cannot start without the keys that it has used, so a member's files stay as they are.
- name: Install the key files
  ansible.builtin.copy:
    src: "{{ [inventory_dir, item | expanduser] | path_join }}"
    dest: /etc/objstore/{{ item | basename }}
    owner: objstore
    mode: "0600"
    force: "{{ not objstore_is_member and not objstore_was_member }}"
  diff: false
  loop: "{{ objstore_all_key_files }}"

- name: Compare the key files
  ansible.builtin.copy: {src: "{{ [inventory_dir, item | expanduser] | path_join }}", dest: "/etc/objstore/{{ item | basename }}"}
  check_mode: true
  diff: false
  register: objstore_compared
  loop: "{{ objstore_all_key_files }}"

- name: Refuse key files that differ from the member's
  vars:
    different: "{{ objstore_compared.results | default([]) | select('changed') | map(attribute='item') | list }}"
  ansible.builtin.assert:
    that: different | length == 0
    fail_msg: >-
      {{ different | join(', ') }} on the control host differs from this node's file in /etc/objstore, which the playbooks never replace.
      Find out which is current, and copy that one by hand. Keep both: data may depend on either.
    quiet: true
