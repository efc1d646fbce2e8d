# The inventory's block goes to the end of a copy, and the installed version checks that copy.
- name: Write the settings
  ansible.builtin.shell:
    cmd: |
      set -e
      file=$(readlink -f /etc/objstore/objstore.env)
      if grep -qx '{{ objstore_begin }}' "$file" && ! grep -qx '{{ objstore_end }}' "$file"; then
        echo "$file lacks the line '{{ objstore_end }}'; put it back after OBJSTORE_REVISION" >&2
        exit 1
      fi
      copy=$(mktemp "$file.XXXXXX")
      trap 'rm -f "$copy"' EXIT
      cp -p "$file" "$copy"
      { sed -E '/^{{ objstore_begin }}$/,/^{{ objstore_end }}$/d; s/^\s*OBJSTORE_(DIRS|FLAGS)\s*=/#&/; $a\' "$file"; cat; } >"$copy"
      OBJSTORE_ENV_FILE=$copy objstore config --service >/dev/null
      sync "$copy"
      mv "$copy" "$file"
    stdin: "{{ objstore_block }}"
  register: objstore_written
  changed_when: objstore_written.rc == 0
  failed_when: false
  no_log: true

- name: Report invalid settings
  ansible.builtin.fail: {msg: "{{ objstore_written.stderr }}"}
  when: objstore_written.rc != 0
