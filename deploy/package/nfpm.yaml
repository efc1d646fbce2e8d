# Metadata of the deb and rpm packages. scripts/dist appends the contents, which deploy/install lists.
name: objstore
arch: ${ARCH}
version: ${VERSION}
version_schema: none
release: "1"
section: net
priority: optional
maintainer: The objstore maintainers <maintainers@objstore.invalid>
license: Apache-2.0
description: |-
  Erasure-coded S3 object store for RDMA networks
  Includes the storage node, its administration commands, and pfc-check,
  which verifies that an RDMA network is lossless.
scripts:
  postinstall: deploy/package/postinstall
  preremove: deploy/package/preremove
  postremove: deploy/package/postremove
# The programs are linked against glibc so that they can load libibverbs. Without libibverbs they use TCP.
overrides:
  deb:
    depends: [libc6, systemd | systemd-sysusers]
    recommends: [libibverbs1, ibverbs-providers]
  rpm:
    depends: [glibc, /usr/bin/systemd-sysusers]
    recommends: [libibverbs]
rpm:
  buildhost: localhost
