# Copy this file to a folder of your own. roles/objstore/defaults/main.yml describes every variable.
objstore:
  hosts:
    n1.example.net: {objstore_rack: a}
    n2.example.net: {objstore_rack: b}
    n3.example.net: {objstore_rack: c}
    n4.example.net: {objstore_rack: d}
  vars:
    # The name of the file that make dist has built, such as objstore_0.0.0+812.g3cc98b8-1_amd64.deb.
    objstore_package: objstore_VERSION_amd64.deb
    objstore_dirs: [/mnt/drive1, /mnt/drive2]
