- name: Create the folder for secrets on the control host
  ansible.builtin.file: {path: "{{ objstore_secrets }}", state: directory, mode: "0700"}
  delegate_to: localhost
  become: false
  run_once: true

- name: Issue the certificates
  when: objstore_https | bool and objstore_certificate | length == 0
  delegate_to: localhost
  become: false
  block:
    - name: Refuse to change the CA of an existing cluster
      ansible.builtin.assert:
        that: objstore_members | length == 0 or (objstore_secrets ~ '/ca.key') is exists or objstore_create_ca | bool
        fail_msg: >-
          The cluster exists, but {{ objstore_secrets }} has no CA, and clients would not trust a new one. Restore that folder,
          or set objstore_certificate, objstore_https or objstore_create_ca.
        quiet: true
    - name: Create the CA
      ansible.builtin.command:
        argv: [sh, "{{ role_path }}/files/issue-certificate", "{{ objstore_secrets }}"]
      register: objstore_issued
      changed_when: objstore_issued.stdout != ''
      throttle: 1
    - name: Issue or renew the node's certificate
      ansible.builtin.command:
        argv: >-
          {{ ['sh', role_path ~ '/files/issue-certificate', objstore_secrets, inventory_hostname]
             + ([inventory_hostname, objstore_address] + objstore_certificate_names) | unique }}
      register: objstore_issued
      changed_when: objstore_issued.stdout != ''

- name: Check that a given certificate is valid and has its key
  ansible.builtin.shell: |
    file={{ [inventory_dir, objstore_certificate | expanduser] | path_join | quote }}
    openssl x509 -in "$file" -noout -checkend 0 &&
      test "$(openssl x509 -in "$file" -noout -pubkey)" = "$(openssl pkey -in "$file" -passin pass: -pubout)"
  when: objstore_https | bool and objstore_certificate | length > 0
  delegate_to: localhost
  become: false
  changed_when: false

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
  when: objstore_https | bool

# A node cannot start without the keys that it has used, so a member's files stay as they are.
- name: Install the key files
  ansible.builtin.copy:
    src: "{{ [inventory_dir, item | expanduser] | path_join }}"
    dest: /etc/objstore/{{ item | basename }}
    owner: objstore
    mode: "0600"
    force: "{{ not objstore_is_member and not objstore_was_member }}"
  diff: false
  loop: "{{ objstore_key_files }}"
