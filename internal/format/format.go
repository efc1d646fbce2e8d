// Package format names the cluster format levels. A cluster has one level, stored in group 0 (cluster.View.Format), and
// it only rises. A node proposes an entry or writes a format only if the cluster's level has it, so the previous release
// can read everything until the upgrade is finalized.
//
// Levels 1 to 5 are released, and therefore frozen: a binary that reports one of them must understand everything that
// is written at it. A change to a stored format, a Raft command or its result goes into level 6, and gets a constant
// of that level. See docs/compatibility.md.
package format

// The range of levels that this binary supports.
const (
	Oldest = 1 // release 0.1
	Newest = 6 // new clusters start here
)

// Serving is the lowest level at which a node serves. Below it, a node only opens its data and waits for the operator
// to finalize, so serving code needs no branch for a lower level. It is never above the last release's level.
const Serving = 5

// Frozen is the newest level that has been released, in releases 0.5 and 0.6. Nothing may be added to it or to a lower level.
// It rises with releases, so code and tests that mean one particular level use a feature's constant.
const Frozen = 5

// The features below are those on which applying an old entry, or opening old data, still depends. A feature loses its
// constant when only serving code asked for it. docs/compatibility.md lists what each level added.

// The features of level 2. This list is closed.
const (
	FreshReplicaIDs = 2 // a damaged metadata replica is recreated on the same drive
	FiveReplicas    = 2 // metadata has five replicas with two parity shards
	Moves           = 2 // slots move between drives: rebuild, growth, drain, racks and new profiles
	Recovery        = 2 // metadata is restored from a minority of replicas or from a backup
	Versioning      = 2 // versions, object lock, tags, lifecycle, usage and quotas
	Identities      = 2 // users, groups, access keys, policies, CORS and public access blocks
)

// The features of level 3. This list is closed.
const (
	WideAccessKeys = 3 // access keys may have @, + and :

	CopyMarks   = 3 // a replica remembers that its rows are an unverified copy
	OwnerLimits = 3 // users have limits on their buckets, and root has room of its own
	Ownership   = 3 // a bucket remembers that its ownership controls were deleted
	WebIdentity = 3 // OpenID Connect providers, roles, and users without an access key
	Encryption  = 3 // encrypted bodies, bucket keys, default encryption and master keys
)

// The features of level 4. This list is closed.
const (
	SealedSecrets = 4 // the secrets on data drives are sealed with the node key
	ClaimPatterns = 4 // a role may match a claim with wildcards
	KeyRotation   = 4 // the cluster's CA, seal key and gossip key can be replaced
	FailedMounts  = 4 // a fence names the mount on which its drive failed, and ends after a remount
	ResizedDrives = 4 // a drive's capacity follows the size of its file system
	Reencoding    = 4 // a profile can be retired, and its blobs replaced by blobs of another profile
	Targets       = 4 // group 0 lists the receivers of replicas and notifications
)

// The features of level 5. This list is closed.
const (
	DisabledKeys = 5 // an access key can be created disabled

	SevenReplicas = 5 // metadata has seven replicas with three parity shards
	SafeGrowth    = 5 // racks keep counting when a label is missing, and their limits follow their sizes
	DrivePaths    = 5 // a drive's path follows its mount point
)

// The features of level 6.
const (
	MiBRecords  = 6 // a shard of exactly 1 MiB is a record in a segment
	ErrorCodes  = 6 // retry rows hold a refusal's code without its text
	LargeOrders = 6 // an order for direct placement has more than four placements
)
