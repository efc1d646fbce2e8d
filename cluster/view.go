// Package cluster is the model of group 0: nodes, drives, placement groups, spans, buckets, credentials and settings,
// the commands that change it, and the epochs that fence what was decided on an older map. The model is pure: commands
// in, state out, no clock, no I/O. Membership gossip (cluster/gossip) only hints at liveness and addresses, it never
// grants anything; certificates and join tokens are in cluster/pki.
//
// The files: view.go and command.go are the contract; state.go and apply_*.go the model; rows.go and machine.go keep it
// in group 0's rows; plan.go and planmeta.go lay out placement groups and metadata groups; arithmetic.go says what a
// layout survives; buckets.go and controller.go drive the protocols that span two groups; admit.go lets a node in;
// controllerrest.go spares an idle cluster most of the controller's passes;
// format.go guards the format level; retire.go keeps replica IDs unique; replica.go plans membership changes
// before formation and at format level 1, and meta*.go afterwards; tolerance.go counts what any layout survives;
// iam*.go hold users, groups, access keys, policies and the access settings of buckets; masterkey.go lists master keys;
// target*.go hold the receivers of replicas and notifications;
// rotation.go and reseal.go replace the cluster's own keys; profileretire.go ends the placement groups of an old profile;
// identity.go, lock.go and device.go (the only ones that touch a disk) say whose data folder a folder is.
//
// A View is immutable and shared. A State belongs to one goroutine. Machine and Controller are safe for concurrent use.
package cluster

import (
	"context"

	"objstore/erasure"
	"objstore/internal/ident"
)

// View is an immutable snapshot of group 0 as one node has applied it. Everybody shares it: never change one.
type View struct {
	Index     uint64 // group-0 log index it reflects
	ClusterID ident.ID
	Format    uint32 // format level of the cluster (internal/format)
	Expect    int    // nodes that formation waits for
	Formed    bool   // default profile, placement groups and metadata groups are fixed
	Profile   erasure.Profile
	Epoch     uint64 // of the placement-group map
	SpanEpoch uint64

	Nodes   map[ident.Node]*Node
	Drives  map[ident.Drive]*Drive
	PGs     []PG // index is ident.PG
	Groups  map[ident.Group]*Group
	Buckets map[string]*Bucket // by name; all states
	ByID    map[ident.ID]*Bucket
	Keys    map[string]*Credential // by access key
	Setting map[string]string      // cluster-wide settings

	Users      map[string]*User           // by FoldName
	UsersByID  map[string]*User           // by canonical ID
	UserGroups map[string]*UserGroup      // by FoldName
	Policies   map[string]*Policy         // by FoldName
	Access     map[ident.ID]*BucketAccess // by bucket ID; only buckets that have such settings
	Owned      map[string]OwnerUse        // by Bucket.Owner
	Providers  map[string]*Provider       // by FoldName
	Roles      map[string]*Role           // by FoldName
	MasterKeys map[string]*MasterKey      // by name
	Targets    map[string]*Target         // by name, which is in lower case

	Recovery *Recovery // the last disaster recovery; nil if there was none
	Rotation KeyRotation

	Retirements []Retirement // of profiles, oldest first

	secrets func() Secrets // a closure, so that no printer and no encoder follows it
}

// Node is a member.
type Node struct {
	ID        ident.Node `json:"id"`
	Name      string     `json:"name"`
	S3        string     `json:"s3"` // host:port of each listener, as others reach it
	Admin     string     `json:"admin"`
	Internode string     `json:"internode"`
	Gossip    string     `json:"gossip"`
	StartID   ident.ID   `json:"start_id"` // of its newest process start
	Removed   bool       `json:"removed,omitempty"`
	// Rack is an optional failure domain above the node.
	Rack string `json:"rack,omitempty"`
	// Maintenance suspends the automatic rebuild of the node's drives.
	Maintenance bool `json:"maintenance,omitempty"`
}

// DriveState says what a drive may be used for.
type DriveState uint8

const (
	DriveActive  DriveState = iota // reads and writes
	DriveFenced                    // failed a write or sync: no writes, no metadata replica; reads are tried
	DriveRemoved                   // gone for ever
)

var driveStates = [...]string{"active", "fenced", "removed"}

func (s DriveState) String() string {
	if int(s) < len(driveStates) {
		return driveStates[s]
	}
	return "unknown"
}

// Drive is one data folder.
type Drive struct {
	ID          ident.Drive       `json:"id"`
	Node        ident.Node        `json:"node"`
	UUID        ident.ID          `json:"uuid"` // written on the drive
	Incarnation ident.Incarnation `json:"incarnation"`
	State       DriveState        `json:"state"`
	Path        string            `json:"path"`     // on its node
	Capacity    uint64            `json:"capacity"` // bytes
	// NoMeta means that this incarnation has no unused replica ID, so it gets no new metadata replica. At format level 1
	// a fence sets it. From level 2 on, only running out of generations does.
	NoMeta bool `json:"no_meta,omitempty"`
	// Generation is part of the ID of each new replica on the drive (retire.go). It is 0 for a new incarnation.
	Generation uint16 `json:"generation,omitempty"`
	// Mode is the operator's choice of whether the drive holds data.
	Mode DriveMode `json:"mode,omitempty"`
	// DownSince is when the drive was first found unusable, in Unix milliseconds. It is 0 while the drive works.
	DownSince int64 `json:"down_since,omitempty"`
	// Out means that the cluster has stopped waiting for the drive and rebuilds its data elsewhere. It ends when the drive
	// works again.
	Out bool `json:"out,omitempty"`
	// Sweep is the group 0 index at which a move last left old copies on the drive. Its node looks for them when it rises.
	Sweep uint64 `json:"sweep,omitempty"`
	// FailedMount is set if the drive's own node fenced it. It identifies the mount that failed; the node
	// lifts the fence when the drive works on another. It needs format.FailedMounts.
	FailedMount string `json:"failed_mount,omitempty"`
}

// PG is a placement group: shard i of its blobs is on Drives[i].
type PG struct {
	ID      ident.PG
	Profile erasure.Profile
	Epoch   uint64 // map epoch that created this PG or last replaced one of its drives; a move has its own
	Drives  []ident.Drive
	// Moves are the slots whose older shards may still be on other drives, in slot order.
	Moves []Move `json:",omitempty"`
	// Set is the ID of the first PG that was created together with this one. PGs of one set hold similar amounts of data.
	Set ident.PG `json:",omitempty"`
	// State is PGOpen unless the profile is being retired or has been.
	State PGState `json:",omitempty"`
}

// Group is a metadata group (or group 0).
type Group struct {
	ID       ident.Group
	Replicas []Replica // Replicas[0] is the preferred first leader
	// Founders are the replicas the group was formed with: a replica among them bootstraps its log with exactly these
	// members, however late it starts; any other replica starts empty and is filled by the leader.
	Founders []Replica `json:",omitempty"`
}

// Replica of a group.
type Replica struct {
	ID      uint64 // host.ReplicaIDAt
	Node    ident.Node
	Drive   ident.Drive
	Learner bool
	// Retired means that the replica's state is lost or cannot be trusted. The controller removes it from the group.
	Retired bool `json:",omitempty"`
}

// BucketState follows PROTOCOLS B.
type BucketState uint8

const (
	BucketCreating BucketState = iota
	BucketActive
	BucketDeleting
)

// Bucket is a name and its one span.
type Bucket struct {
	ID      ident.ID
	Name    string
	State   BucketState
	Created int64 // Unix milliseconds
	Owner   string
	Spans   []SpanRef // version 1: exactly one
	// Attempt is the group-0 index that last put the bucket to deleting. Only that attempt may put it back to active,
	// so that a slow one cannot revive a bucket whose span a later one has sealed.
	Attempt uint64 `json:",omitempty"`
	// CreateLocked means that object lock is enabled in the span before the bucket becomes active.
	CreateLocked bool `json:",omitempty"`
	// CreateQuota is the quota in bytes that the span gets before the bucket becomes active; 0 is none.
	CreateQuota int64 `json:",omitempty"`
	// MayEncrypt is set before the span gets a default encryption, and is never cleared. Gateways need not
	// ask the spans of other buckets.
	MayEncrypt bool `json:",omitempty"`
}

// SpanRef maps a key range to its metadata group.
type SpanRef struct {
	Start, End string // [Start, End); End "" is no bound
	Generation uint64
	Group      ident.Group
}

// Credential is an access key. The secret never leaves the node except over the internode port.
type Credential struct {
	AccessKey string
	Secret    SecretString // empty if Sealed is set; OpenSecret reads either
	Root      bool
	Disabled  bool

	User    string // FoldName of its user; empty for root
	Sealed  Bytes  // the secret, from SealSecret
	Created int64  // Unix milliseconds; 0 if unknown
	Expires int64  // Unix milliseconds; 0 is never
	// Generation is random, and changes when the key or its user is disabled. A session is valid for one generation.
	Generation ident.ID
	// CreatedUnder and SealedUnder are the generations of the seal key (KeyRotation) that sealed the
	// secret first and last.
	CreatedUnder, SealedUnder uint32
}

// SecretString does not print itself.
type SecretString string

func (SecretString) String() string   { return "**redacted**" }
func (SecretString) GoString() string { return "**redacted**" }

// MarshalText keeps secrets out of JSON.
func (SecretString) MarshalText() ([]byte, error) { return []byte("**redacted**"), nil }

// SpanOf returns the span of key in bucket b.
func (b *Bucket) SpanOf(key string) *SpanRef {
	for i := range b.Spans {
		s := &b.Spans[i]
		if key >= s.Start && (s.End == "" || key < s.End) {
			return s
		}
	}
	return nil
}

// Current reports whether a drive is still at this incarnation: what it acknowledged then is not gone with it.
func (v *View) Current(id ident.Drive, incarnation ident.Incarnation) bool {
	d := v.Drives[id]
	return d != nil && d.Incarnation == incarnation && d.State != DriveRemoved
}

// Source gives the newest view this node has applied, and a way to be sure of it.
type Source interface {
	// View never blocks and never returns nil after start-up.
	View() *View
	// Sync does one group-0 ReadIndex and returns the view after it: a miss in View becomes "absent" only after it.
	// Without quorum the error is oerr.Unavailable: unknown is never absent.
	Sync(ctx context.Context) (*View, error)
	// Exec proposes a group-0 command at its leader and returns after it is applied on this node.
	Exec(ctx context.Context, cmd *Command) (CommandResult, error)
}
