// Package format names the cluster format levels. A cluster has one level, stored in group 0 (cluster.View.Format), and
// it only rises. A node proposes an entry or writes a format only if the cluster's level has it, so the previous release
// can read everything until the upgrade is finalized.
//
// Levels 1 to 5 are released, and therefore frozen: a binary that reports one of them must understand everything that
// is written at it. The next change to a stored format, a Raft command or its result opens level 6: raise Newest, and
// give the feature a constant of that level. See docs/compatibility.md.
package format

// The range of levels that this binary supports.
const (
	Oldest = 1 // release 0.1
	Newest = 5 // new clusters start here
)

// Serving is the lowest level at which a node serves. Below it, a node only opens its data and waits for the operator
// to finalize, so serving code needs no branch for a lower level. It is never above the last release's level.
const Serving = 5

// Frozen is the newest level that has been released, in release 0.5. Nothing may be added to it or to a lower level.
// It rises with releases, so code and tests that mean one particular level use a feature's constant.
const Frozen = 5

// The features of level 2. This list is closed.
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

// The features of level 3. This list is closed.
const (
	OtherActions   = 3 // a policy may name the actions of MinIO and of other AWS services
	WideAccessKeys = 3 // access keys may have @, + and :

	PGIndex      = 3 // blobs are found by placement group
	CopyMarks    = 3 // a replica remembers that its rows are an unverified copy
	BatchLookups = 3 // one query looks up many keys
	OwnerLimits  = 3 // users have limits on their buckets, and root has room of its own
	Ownership    = 3 // a bucket remembers that its ownership controls were deleted
	WebIdentity  = 3 // OpenID Connect providers, roles, and users without an access key
	Encryption   = 3 // encrypted bodies, bucket keys, default encryption and master keys
)

// The features of level 4. This list is closed.
const (
	StatedTimes   = 4 // a write may state the Last-Modified of its version or delete marker
	MoreChecksums = 4 // objects have SHA-512, MD5 and xxHash checksums
	SealedSecrets = 4 // the secrets on data drives are sealed with the node key
	ClaimPatterns = 4 // a role may match a claim with wildcards
	KeyRotation   = 4 // the cluster's CA, seal key and gossip key can be replaced
	NewActions    = 4 // a policy may name the admin actions that release 0.3 lacks
	AbandonedKeys = 4 // a bucket key is marked as given up
	FailedMounts  = 4 // a fence names the mount on which its drive failed, and ends after a remount
	ResizedDrives = 4 // a drive's capacity follows the size of its file system
	PausedWrites  = 4 // a shard's writer may pause, and holds no connection or buffer meanwhile
	Reencoding    = 4 // a profile can be retired, and its blobs replaced by blobs of another profile
	WriteIDs      = 4 // a client may repeat a PUT or DELETE, and it takes effect only once
	ChangeLog     = 4 // a bucket logs its changes for subscribers, and a write names its origin
	Targets       = 4 // group 0 lists the receivers of replicas and notifications
)

// The features of level 5. This list is closed.
const (
	ClientLoad       = 5 // a busy gateway tells the other nodes of its load
	LongGarbagePages = 5 // a query may ask for more than 1,000 garbage rows
	DisabledKeys     = 5 // an access key can be created disabled

	SevenReplicas = 5 // metadata has seven replicas with three parity shards
	SafeGrowth    = 5 // racks keep counting when a label is missing, and their limits follow their sizes
	DrivePaths    = 5 // a drive's path follows its mount point

	BackupTimes = 5 // group 0 records when the last backup was taken

	ExemptStamps = 5 // the stamp of a copy does not count as user metadata

	RuleOrigins = 5 // a rule keeps the address and scheme of the request that stored it
	Rollbacks   = 5 // replication follows undeletes and rollbacks, and knows its destination's identity
)
