// Package format names the cluster format levels. A cluster has one level, stored in group 0 (cluster.View.Format), and
// it only rises. A node proposes an entry or writes a format only if the cluster's level has it, so the previous release
// can read everything until the upgrade is finalized.
package format

// The range of levels that this binary supports.
const (
	Oldest = 1 // the first release
	Newest = 2 // new clusters start here
)

// The level that each feature needs.
const (
	FreshReplicaIDs = 2 // a damaged metadata replica is recreated on the same drive
	FiveReplicas    = 2 // metadata has five replicas with two parity shards
	LargeClusters   = 2 // group 0 has more than 16 members
	RangeHashes     = 2 // replicas compare one key range at a time
	PartIndex       = 2 // a multipart object's parts are found by offset
	Moves           = 2 // slots move between drives: rebuild, growth, drain, racks and new profiles
	Recovery        = 2 // metadata is restored from a minority of replicas or from a backup
	Versioning      = 2 // versions, object lock, tags, lifecycle, usage and quotas
	Identities      = 2 // users, groups, access keys, policies, CORS and public access blocks
)
