- name: Look for the key of the backups
  ansible.builtin.stat: {path: /etc/objstore/backup.key.pub}
  register: objstore_backup_key

# A block's condition is tested again for each of its tasks, and this one changes halfway.
- name: Look for it on the control host
  ansible.builtin.set_fact:
    objstore_saved_keys: "{{ query('ansible.builtin.fileglob', objstore_secrets ~ '/backup.key*') }}"

# The secret key stays on the control host only, and is never replaced.
- name: Create that key
  when: not objstore_backup_key.stat.exists and objstore_saved_keys | length == 0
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

# The service gets the folder only while something is mounted there. It creates the default one itself if that is missing.
- name: Take a first backup, to see that it works
  ansible.builtin.shell: |
    if {{ (objstore_backup_flags is changed) | lower }} || ! systemctl is-enabled --quiet objstore-backup.timer; then
      if mountpoint -q {{ objstore_backup_dir | quote }}; then chown objstore {{ objstore_backup_dir | quote }}; fi
      systemctl start objstore-backup.service && echo taken
    fi
  register: objstore_backup
  changed_when: objstore_backup.stdout != ''

- name: Start the timer
  ansible.builtin.systemd: {name: objstore-backup.timer, state: started, enabled: true}
