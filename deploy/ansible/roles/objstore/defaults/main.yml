# Set these in the inventory, for the group or for a host. Paths on the control host may be relative to the inventory's folder.
# Each must have the type of its default. Quote text that YAML would read as something else, such as "1.10", "010" or "no".

# Required: the deb or rpm from make dist, on the control host.
objstore_package: ""

# Required: the data folders, one on each drive. Format and mount the drives first.
objstore_dirs: []

# The address at which the other nodes reach this one. Set it if the default route is not on the fast network.
objstore_address: "{{ ansible_facts.default_ipv4.address | default('') }}"

# The node's rack. Give one to every host, or to none.
objstore_rack: ""

# The name of the lost node whose place this new host takes. That node can never rejoin.
objstore_replaces: ""

# OBJ_ settings. Give them to the group, with a variable for each value that differs between hosts. The value null omits one.
# With OBJ_RDMA_INTERNODE on, a host must pass pfc-check before it gets them.
# A cluster that install.yml creates also has OBJ_BACKUP_MAX_AGE=6h and a node key, unless you give those settings your own values.
objstore_settings: {}

# More flags of objstore server, and of objstore pfc-check host.
objstore_flags: ""
objstore_pfc_check_flags: ""

# Key files on the control host that the settings name, such as master.key. They are copied to /etc/objstore, but not replaced on a member.
objstore_key_files: []

# Whether the S3 and admin ports serve HTTPS.
objstore_https: true

# A PEM file on the control host with this node's certificate, its chain and its key.
# If empty, the playbooks issue one from a CA of their own, and renew it in its last 200 days.
objstore_certificate: ""

# More names for the certificates that the playbooks issue, such as that of a load balancer.
objstore_certificate_names: []

# Lets the playbooks create their CA for a cluster that already exists. Its clients must then trust the new CA.
objstore_create_ca: false

# Where the control host keeps the CA, the root credential, the node key and the key of the backups.
objstore_secrets_dir: secrets

# Whether you keep backup.key elsewhere, so that the playbooks find only backup.key.pub in that folder.
objstore_backup_key_offline: false

# The inventory's first host saves an hourly backup in this folder, and keeps this many. Mount storage from outside the cluster there.
# Only install.yml applies a change.
objstore_backup_dir: /var/backups/objstore
objstore_backup_keep: 48

# When install.yml grows a cluster without parity to three or more hosts, it re-encodes the existing objects if the result fits.
# With false, they keep their single copies.
objstore_retire_profiles: true

# Seconds to wait until a node may stop, and until it is ready again.
objstore_timeout: 1800

# Restarts nodes without asking whether they may stop, so requests can fail. A cluster of one or two nodes needs this.
objstore_force_restart: false

# Lets update.yml continue although it cannot read the release of a member, such as a dead machine. That must be 0.6 or later.
objstore_accept_unknown_release: false

# Your own variables whose names start with objstore_. The playbooks refuse any other, unless a template in the inventory uses it.
objstore_own_variables: []
