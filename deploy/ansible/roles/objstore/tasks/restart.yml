# A node that was down at the beginning may have started since.
- ansible.builtin.import_tasks: process.yml

# The package is installed only when the node may stop, because a crash would start the new version at any time.
- name: Wait until the node may stop
  when: objstore_running and not objstore_force_restart | bool
  block:
    # Status 2 or 3 means that the installed or the running release is too old to answer.
    # With one or two nodes, every stop causes an outage, and waiting cannot change that answer.
    - name: Ask the node
      ansible.builtin.shell: |
        systemctl is-active --quiet objstore || exit 0
        answer=$(objstore healthcheck --check stop 2>&1) && exit
        status=$?
        echo "$answer" >&2
        case {{ groups.objstore | length }}:$answer in
          [12]:*afterwards,*) echo "With fewer than three nodes, set objstore_force_restart to accept that." >&2; exit 4 ;;
        esac
        exit $status
      register: objstore_stop
      until: objstore_stop.rc != 1
      retries: "{{ objstore_retries }}"
      delay: 2
      failed_when: objstore_stop.rc not in [0, 2, 3]
      changed_when: false

    - name: Require the root credential
      ansible.builtin.assert:
        that: objstore_admins | length > 0
        fail_msg: No host that answered has the root credential. Start the first node, and include it in any --limit.
        quiet: true
      when: objstore_stop.rc != 0

    # Over HTTPS, such a release needs a name from the certificate.
    - name: Ask for the status instead, on release 0.4 or older
      ansible.builtin.shell: |
        set -- admin info --dir {{ hostvars[objstore_admin].objstore_credentials | dirname | quote }}
        status=$(objstore "$@" || SSL_CERT_FILE=/etc/objstore/tls.pem objstore "$@" --endpoint https://{{ objstore_admin | quote }}:9001)
        echo "$status" | grep -E '^([A-Z]+:|Next:|tolerance)'
      delegate_to: "{{ objstore_admin }}"
      register: objstore_status
      until: objstore_status.stdout is match('(?s)HEALTHY:.*with any [0-9]+ nodes? down, all reads and writes work')
      retries: "{{ objstore_retries }}"
      delay: 2
      changed_when: false
      when: objstore_stop.rc != 0

- ansible.builtin.import_tasks: package.yml

- ansible.builtin.import_tasks: settings.yml

- ansible.builtin.import_tasks: start.yml
  vars: {objstore_verb: restart}

- ansible.builtin.import_tasks: ready.yml
