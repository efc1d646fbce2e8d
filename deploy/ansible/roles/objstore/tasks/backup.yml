# check.yml has made sure that a key is either on no host, or also on the control host. The secret key stays only there.
- name: Look for the key of the backups
  ansible.builtin.set_fact:
    objstore_needs_key: "{{ (objstore_secrets ~ '/backup.key.pub') is not exists }}"

- name: Create that key
  when: objstore_needs_key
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

# On the system disk, only the default folder is created, so that no backup lands on a bare mount point. Backups change hands too,
# because the service's user may have had another number on an earlier machine.
- name: Give the folder of the backups to the service
  ansible.builtin.shell: |
    set -e
    dir={{ objstore_backup_dir | quote }}
    refuse() { echo "The user objstore cannot write to $dir, $1." >&2; exit 1; }
    if setpriv --reuid=objstore --regid=objstore --init-groups test -d "$dir" -a -w "$dir"; then exit; fi
    if [ "$dir" = /var/backups/objstore ] && [ ! -e "$dir" ]; then exit; fi
    existing=$dir
    while [ ! -e "$existing" ]; do existing=$(dirname "$existing"); done
    [ "$(findmnt -fno TARGET -T "$existing")" != / ] || refuse "which is on the system disk. Mount its storage, or create it for that user"
    (umask 022; mkdir -p "$dir")
    cd "$dir"
    other=$(find . -mindepth 1 -maxdepth 1 ! -name lost+found ! -name 'objstore-*.backup' ! -name '.objstore-*' -printf %f -quit)
    [ -z "$other" ] || refuse "which holds other files, such as $other. Set objstore_backup_dir to a new folder below it"
    find . -maxdepth 1 -type f -name 'objstore-*.backup' -exec chown objstore {} +
    chown objstore .
    echo given
  register: objstore_backup_folder
  changed_when: objstore_backup_folder.stdout != ''

- name: Configure the backups
  ansible.builtin.lineinfile:
    path: /etc/objstore/objstore.env
    regexp: ^#?OBJSTORE_BACKUP_FLAGS=
    line: "{{ objstore_backup_line }}"
  diff: false
  register: objstore_backup_flags

# A backup's header is not encrypted. It names the cluster, its CA and the key that opens the file.
- name: Take a backup, unless the last one has worked and has this key
  ansible.builtin.shell: |
    dir={{ objstore_backup_dir | quote }}
    field() {
      printf '%s\n' "$dir"/objstore-*.backup | sort -r | while IFS= read -r file; do
        head -c 16384 "$file" 2>/dev/null | grep -a -m 1 '"cluster_id":"{{ objstore_clusters | first }}"' | tr -d '\0' | grep -a . && break
      done | grep -ao "\"$1\":\"[^\"]*" | cut -d'"' -f4
    }
    if {{ (objstore_backup_flags is changed) | lower }} || [ "$(field key_id)" != {{ objstore_key_id }} ] ||
      ! systemctl is-enabled --quiet objstore-backup.timer || systemctl is-failed --quiet objstore-backup.service; then
      systemctl start objstore-backup.service || { {{ objstore_print_journal }} objstore-backup; exit 1; }
      echo taken
    fi
    if [ "$(field key_id)" != {{ objstore_key_id }} ]; then
      echo "The newest backup in $dir is not for backup.key. Check systemctl cat objstore-backup, and the dates in that folder." >&2
      exit 1
    fi
    [ "$(findmnt -fno TARGET -T "$dir")" != / ] || note=", on its system disk. Mount storage from outside the cluster there"
    echo "Backups: $dir on {{ inventory_hostname }}$note" >&2
    field ca_cert | base64 -d | sha256sum | cut -c 1-64
  register: objstore_backup
  changed_when: "'taken' in objstore_backup.stdout_lines"

# Older backups need the fingerprint from before a key rotation, so none is deleted.
- name: Save the fingerprint of the cluster's CA on the control host
  ansible.builtin.lineinfile:
    path: "{{ objstore_secrets }}/ca-fingerprints"
    line: "{{ objstore_backup.stdout_lines | last }}"
    create: true
    mode: "0644"
  delegate_to: localhost
  become: false

- name: Start the timer
  ansible.builtin.systemd: {name: objstore-backup.timer, state: started, enabled: true}
