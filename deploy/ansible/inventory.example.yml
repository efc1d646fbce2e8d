# Copy this file to a folder of your own. roles/objstore/defaults/main.yml describes every variable.
objstore:
  hosts:
    n1.example.net: {objstore_rack: a}
    n2.example.net: {objstore_rack: b}
    n3.example.net: {objstore_rack: c}
    n4.example.net: {objstore_rack: d}
  vars:
    objstore_package: objstore_VERSION_amd64.deb
    objstore_dirs: [/mnt/drive1, /mnt/drive2]
