- name: Copy the package
  ansible.builtin.copy: {src: "{{ objstore_package_file }}", dest: "/var/cache/objstore{{ objstore_package | splitext | last }}", mode: "0644"}

# Both commands also downgrade. The retries wait for an automatic update that holds the lock.
- name: Install the package
  ansible.builtin.command: >-
    {{ 'dpkg --force-confold --install /var/cache/objstore.deb' if objstore_package.endswith('.deb')
       else 'rpm --upgrade --oldpackage --replacepkgs /var/cache/objstore.rpm' }}
  environment: {PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"} # dpkg needs sbin, which sudo may not add
  register: objstore_installed
  until: objstore_installed.rc == 0 or 'lock' not in objstore_installed.stderr
  retries: 60
  delay: 5
  changed_when: true
