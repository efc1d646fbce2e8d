- name: Look for the key of the backups
  ansible.builtin.stat: {path: /etc/objstore/backup.key.pub}
  register: objstore_backup_key

# The secret key stays on the control host only.
- name: Create that key
  when: not objstore_backup_key.stat.exists and (objstore_secrets ~ '/backup.key.pub') is not exists
  block:
    - name: Generate it in memory
      ansible.builtin.shell: rm -f /run/objstore-backup.key*; objstore admin backup keygen /run/objstore-backup.key
      changed_when: true
    - name: Save it on the control host
      ansible.builtin.fetch: {src: "/run/objstore-{{ item }}", dest: "{{ objstore_secrets }}/{{ item }}", flat: true}
      loop: [backup.key, backup.key.pub]
      no_log: true
  always:
    - name: Delete it from the node
      ansible.builtin.file: {path: /run/objstore-backup.key, state: absent}

- name: Install the public key
  ansible.builtin.copy: {src: "{{ objstore_secrets }}/backup.key.pub", dest: /etc/objstore/backup.key.pub, mode: "0644"}
  when: not objstore_backup_key.stat.exists

- name: Configure the backups
  ansible.builtin.lineinfile:
    path: /etc/objstore/objstore.env
    regexp: ^#?OBJSTORE_BACKUP_FLAGS=
    line: OBJSTORE_BACKUP_FLAGS="{{ objstore_backup_dir | quote }} --key-file /etc/objstore/backup.key.pub --keep {{ objstore_backup_keep }}"
  diff: false
  register: objstore_backup_flags

# The folder is not given to the service here, because it may be a bare mount point. The service creates the default one.
- name: Take a first backup, to see that it works
  ansible.builtin.shell: |
    if {{ (objstore_backup_flags is changed) | lower }} || ! systemctl is-enabled --quiet objstore-backup.timer; then
      systemctl start objstore-backup.service && echo taken
    fi
  register: objstore_backup
  changed_when: objstore_backup.stdout != ''

- name: Start the timer
  ansible.builtin.systemd: {name: objstore-backup.timer, state: started, enabled: true}
