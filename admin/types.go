package admin

import (
	"fmt"
	"time"

	"objstore/admin/internal/display"
)

// String is for people.
func (r RepairInfo) String() string {
	known := ""
	if !r.Known {
		known = " (incomplete: a metadata group did not answer)"
	} else if r.Incomplete {
		known = display.UncountedShards
	}
	return fmt.Sprintf("%d pending, %d lost%s", r.Pending, r.Lost, known)
}

// Node states as Info has them. Unknown is not dead: nobody has heard either way.
const (
	StateAlive   = "alive"
	StateDead    = "dead"
	StateUnknown = "unknown"
)

// StateMissing is a drive without which its node was started.
const StateMissing = "missing"

// StateStalled is a drive with an overdue operation. It returns by itself if that succeeds.
const StateStalled = "stalled"

// Values of DriveInfo.Remount: what has to happen next for a failed drive to return.
const (
	RemountUnmount = "unmount"
	RemountMount   = "mount"
	RemountReboot  = "reboot" // the file system cannot be unmounted, or the kernel would not show it
	RemountDone    = "done"   // the node is taking the drive back
)

// Info is the cluster as one node sees it. Sizes are bytes.
type Info struct {
	ClusterID  string           `json:"cluster_id"`
	Format     uint32           `json:"format"`
	Formed     bool             `json:"formed"`
	Expect     int              `json:"expect"`  // nodes that formation waits for
	Profile    string           `json:"profile"` // "" until the cluster forms
	MapEpoch   uint64           `json:"map_epoch"`
	PGs        int              `json:"pgs"`
	Version    string           `json:"version"` // of the node that answers
	AnsweredBy uint32           `json:"answered_by"`
	Nodes      []NodeInfo       `json:"nodes"`
	Drives     []DriveInfo      `json:"drives"`
	Groups     []GroupInfo      `json:"groups"`
	Repair     RepairInfo       `json:"repair"`
	Buckets    int              `json:"buckets"`
	Survives   []string         `json:"survives,omitempty"`        // what the cluster survives, in sentences
	Transport  map[string]int64 `json:"transport_bytes,omitempty"` // shard bytes of the answering node by transport
	RDMA       []RDMAInfo       `json:"rdma,omitempty"`            // of the nodes that answered and have it on
	S3RDMA     []S3RDMAInfo     `json:"s3_rdma,omitempty"`         // of the nodes that answered
	Warnings   []string         `json:"warnings,omitempty"`        // what could not be found out, and what needs a hand

	Health          Health           `json:"health,omitzero"`
	StoppedReplicas []StoppedReplica `json:"stopped_replicas,omitempty"`
	Redundancy      *Redundancy      `json:"redundancy,omitempty"`
	NewestFormat    uint32           `json:"newest_format,omitempty"` // that the answering node supports; above Format until the upgrade is finalized

	Time  time.Time       `json:"time,omitzero"` // on the answering node
	Moves UnfinishedMoves `json:"moves,omitzero"`
	Holds []MoveHold      `json:"holds,omitempty"`

	FullRedundancy *Estimate `json:"full_redundancy,omitempty"` // nil unless a rebuild or repair is advancing

	Recovering bool `json:"recovering,omitempty"` // a disaster recovery is open, so nothing is deleted

	Unreadable *UnreadableObjects `json:"unreadable,omitempty"` // nil if no drive is down

	Protection Protection `json:"protection,omitzero"`
	Stored     *Stored    `json:"stored,omitempty"`

	Usable *UsableSpace `json:"usable,omitempty"` // nil if no drive is measured

	MasterKeys []string `json:"master_keys,omitempty"` // with the version in use, such as "default (vault:v2)"

	Backlogs *BacklogSummary `json:"backlogs,omitempty"` // nil if no bucket has a replication or notification rule

	LastBackup time.Time `json:"last_backup,omitzero"` // when the last saved backup began; zero if none is recorded
}

// NodeInfo is one node.
type NodeInfo struct {
	ID        uint32 `json:"id"`
	Name      string `json:"name"`
	State     string `json:"state"` // alive, dead or unknown
	S3        string `json:"s3"`    // host:port of each listener
	Admin     string `json:"admin"`
	Internode string `json:"internode"`
	Leaders   int    `json:"leaders"` // groups that it leads, as the answering node knows

	Rack        string `json:"rack,omitempty"`
	Maintenance bool   `json:"maintenance,omitempty"` // its drives are not rebuilt automatically

	EmulatedRDMA bool `json:"emulated_rdma,omitempty"` // all its RDMA devices are emulated, even those whose ports are not Soft

	Version string `json:"version,omitempty"` // empty if it did not answer

	DownSince time.Time `json:"down_since,omitzero"` // when it stopped answering; zero if it is alive, or the time is not known

	NodeKeyID string `json:"node_key_id,omitempty"` // of the key that seals its drives; empty if it has none, or that is not known
}

// DriveInfo is one drive. Free and the numbers of shards are 0 when its node did not answer or does not have it.
type DriveInfo struct {
	ID            uint32 `json:"id"`
	Node          uint32 `json:"node"`
	Incarnation   uint32 `json:"incarnation"`
	Path          string `json:"path"`
	State         string `json:"state"` // active, full, stalled, fenced, removed or missing; unknown when its node did not answer
	CapacityBytes uint64 `json:"capacity_bytes"`
	FreeBytes     uint64 `json:"free_bytes"`
	ReserveBytes  uint64 `json:"reserve_bytes,omitempty"` // of FreeBytes, closed to shards
	Shards        uint64 `json:"shards"`
	ShardBytes    uint64 `json:"shard_bytes"`
	DirectIO      bool   `json:"direct_io"`
	Refilling     bool   `json:"refilling,omitempty"` // it took another's place, and not all that it lacks is known yet
	Cause         string `json:"cause,omitempty"`     // of a fence

	AwaitsRestart bool `json:"awaits_restart,omitempty"` // replaced, but its node has not restarted with the new folder
	Unplaced      bool `json:"unplaced,omitempty"`       // in no placement group and the source of no move, so it holds no shards

	Unreadable    bool   `json:"unreadable,omitempty"`     // its shard store is not open
	MetadataFault string `json:"metadata_fault,omitempty"` // why its metadata store is not open, or is being recreated
	NearlyFull    bool   `json:"nearly_full,omitempty"`    // LowOnSpace
	NoInodes      bool   `json:"no_inodes,omitempty"`      // it is full for lack of inodes, and FreeBytes is 0
	Unverified    bool   `json:"unverified,omitempty"`     // its node has not yet found out whether it is an old copy

	PermanentFence bool   `json:"permanent_fence,omitempty"` // a metadata write failed, so its replicas never vote again
	Remount        string `json:"remount,omitempty"`         // see RemountUnmount
	MountPoint     string `json:"mount_point,omitempty"`     // set with Remount

	Mode      string    `json:"mode,omitempty"`      // standby or drain; empty if it holds its share of the data
	Out       bool      `json:"out,omitempty"`       // the cluster has stopped waiting for it, and rebuilds its data elsewhere
	RebuildAt time.Time `json:"rebuild_at,omitzero"` // when it goes out, unless it works again by then
}

// GroupInfo is one Raft group.
type GroupInfo struct {
	ID      uint32       `json:"id"`
	Leader  uint32       `json:"leader"` // node, 0 unknown
	Term    uint64       `json:"term"`
	Applied uint64       `json:"applied"` // at the answering node or at the leader
	Members []MemberInfo `json:"members"`
	Settled bool         `json:"settled"`           // its leader has noted the members: of two voters either may be lost for good after the next write
	Stopped string       `json:"stopped,omitempty"` // why a replica was stopped
	Drive   uint32       `json:"drive,omitempty"`   // which has that replica

	NeedsUpgrade bool `json:"needs_upgrade,omitempty"` // as in StoppedReplica
	Disputed     bool `json:"disputed,omitempty"`      // its replicas differ, and no majority shows which are right

	ScrubEnded time.Time `json:"scrub_ended,omitzero"` // of the last pass that its leader finished; zero if none is known
}

// MemberInfo is one replica.
type MemberInfo struct {
	Node    uint32 `json:"node"`
	Drive   uint32 `json:"drive"`
	Learner bool   `json:"learner,omitempty"`
	Match   uint64 `json:"match,omitempty"` // log index it has, when its leader said so
}

// RepairInfo counts over all groups. Known is false when a group did not answer: the numbers are then too low.
type RepairInfo struct {
	Pending int64 `json:"pending"`
	Lost    int64 `json:"lost"`
	Known   bool  `json:"known"`
	// Incomplete means that more shards may be missing than are counted, because a drive LacksShards.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Shard states as ObjectReport has them.
const (
	ShardOK      = "ok"
	ShardMissing = "missing"
	ShardCorrupt = "corrupt"
	ShardUnknown = "unknown" // its node could not be asked
)

// ObjectReport is one object version and all of its shards, flat over multipart parts. Each shard was read to find its
// state. An object whose body lives in its metadata row has no shards.
type ObjectReport struct {
	Bucket  string        `json:"bucket"`
	Key     string        `json:"key"`
	Version string        `json:"version"`
	Size    int64         `json:"size"`
	ETag    string        `json:"etag"`
	Profile string        `json:"profile"`
	Inline  bool          `json:"inline"`
	Shards  []ShardReport `json:"shards"`
	// VersionID is the ID that S3 clients use. Version is internal.
	VersionID string `json:"version_id,omitempty"`
}

// ShardReport is one shard. Offset and Length are bytes from the start of the file at Path.
type ShardReport struct {
	Part   int    `json:"part"` // 0 for an object that was put in one piece
	Blob   string `json:"blob"`
	Index  int    `json:"index"`
	Node   string `json:"node"`
	Drive  uint32 `json:"drive"`
	Path   string `json:"path"` // absolute, on the node
	Offset int64  `json:"offset"`
	Length int64  `json:"length"`
	State  string `json:"state"` // ok, missing, corrupt or unknown
	Detail string `json:"detail,omitempty"`
	Queued bool   `json:"queued,omitempty"` // a repair row was made for it
}

// Token is a fresh one-time join token.
type Token struct {
	Token   string    `json:"token"`
	Expires time.Time `json:"expires"`
}

// SpeedRequest asks for one measurement of the shard transport: From writes to To, or reads from it, for Duration.
type SpeedRequest struct {
	From      uint32        `json:"from"` // node ids
	To        uint32        `json:"to"`
	Op        string        `json:"op"`                  // write or read
	Transport string        `json:"transport,omitempty"` // tcp or rdma; empty: as a real shard of this size goes
	Size      uint64        `json:"size"`                // bytes of each shard
	Duration  time.Duration `json:"duration_ns"`
}

// SpeedResult is what was measured. Carried says which transport really carried the bytes: one that was asked for and
// failed on the way shows here.
type SpeedResult struct {
	SpeedRequest
	Shards         uint64            `json:"shards"`
	Bytes          uint64            `json:"bytes"`
	Seconds        float64           `json:"seconds"`
	BytesPerSecond float64           `json:"bytes_per_second"`
	Carried        map[string]uint64 `json:"carried_bytes"`
	Error          string            `json:"error,omitempty"` // instead of the numbers

	// The names of From and To are added by the command that asked for the measurement.
	FromName string `json:"from_name,omitempty"`
	ToName   string `json:"to_name,omitempty"`
}

// SpeedReport is a measurement of every pair of nodes.
type SpeedReport struct {
	Results []SpeedResult `json:"results"`
}

// Error is the body of every answer that is not 2xx.
type Error struct {
	Kind    string `json:"kind"` // oerr kind
	Message string `json:"message"`
}
