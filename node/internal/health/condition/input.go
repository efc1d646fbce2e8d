package condition

import (
	"time"

	"objstore/admin"
	"objstore/blob/rebuildtime"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/erasure"
	"objstore/iam"
	"objstore/iam/oidc"
	"objstore/internal/base/medianclock"
	"objstore/internal/edge/forwarded"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/node/internal/health/outlier"
)

// Input is everything that one node knows about the cluster at one time.
type Input struct {
	View    *cluster.View
	Self    ident.Node
	Scheme  string    // of the admin ports, such as "http://"
	DevDir  string    // This is the folder of objstore dev, if that runs the nodes.
	Now     time.Time // the cluster's time
	Clocks  medianclock.Comparison
	Reports map[ident.Node]Report  // of the members that answered
	Silent  map[ident.Node]Silence // of the other members
	// Queues has the metadata groups that answered. Only Info needs it.
	Queues       map[ident.Group]Queue
	Unreadable   *admin.UnreadableObjects // nil if no drive is down
	Policies     iam.Review
	RebuildAfter time.Duration // OBJ_REBUILD_AFTER
	// Empty has the older profiles that are known to hold no data now.
	Empty []erasure.Profile
	Usage Usage // only Info needs it

	Backlogs Backlogs // only Info needs them

	BackupMaxAge time.Duration // OBJ_BACKUP_MAX_AGE
	Keyring      pki.Keyring   // shows which targets have credentials; only Info needs it
}

// Report is a node's account of itself. It is sent between nodes, and the last release may omit fields.
type Report struct {
	Drives    []admin.DriveInfo `json:"drives"`
	RDMA      *admin.RDMAInfo   `json:"rdma,omitempty"`
	Groups    []admin.GroupInfo `json:"groups"`              // those that it leads, and those whose replica has stopped
	Addresses []string          `json:"addresses,omitempty"` // of its interfaces, for OBJ_S3_RDMA_LOCAL
	S3RDMA    admin.S3RDMAInfo  `json:"s3_rdma"`
	Warnings  []string          `json:"warnings,omitempty"` // about data folders that hold no drive

	EmulatedRDMA bool   `json:"emulated_rdma,omitempty"`
	Version      string `json:"version,omitempty"`

	Reaches []ident.Node `json:"reaches,omitempty"` // the peers that answer on the internode port, directly or relayed
	Broken  []Link       `json:"broken,omitempty"`
	Twins   []Twin       `json:"twins,omitempty"`
	// Unresolved has the peers whose host names the node cannot resolve.
	Unresolved []Unresolved `json:"unresolved,omitempty"`
	// Slow has the drives and nodes of the cluster that this node treats as set aside.
	Slow []outlier.Slow `json:"slow,omitempty"`
	// Failing is the number of S3 requests in a run of failures that has not ended, or 0.
	Failing int `json:"failing,omitempty"`
	// Throttled is the same for 503 SlowDown, which Failing leaves out.
	Throttled int `json:"throttled,omitempty"`
	// ClientFaults is the same for the failures that a client can cause, which Failing leaves out too.
	ClientFaults int `json:"client_faults,omitempty"`
	// ScrubBehind says why the node's scrub does not keep its interval.
	ScrubBehind string `json:"scrub_behind,omitempty"`
	// Proxies has the peers whose requests a policy condition could not judge properly.
	Proxies []forwarded.Warning `json:"proxies,omitempty"`
	// KeyProblem says why the node cannot use the default master key.
	KeyProblem string `json:"key_problem,omitempty"`
	// Providers has the OpenID Connect providers whose keys the node cannot fetch, by name.
	Providers map[string]oidc.Outage `json:"providers,omitempty"`
	// NamedKeyProblems is the same for a few of the other listed keys, by name.
	NamedKeyProblems map[string]string `json:"named_key_problems,omitempty"`
	// Sealing is the state of the secrets in the node's data folders.
	Sealing Sealing `json:"sealing,omitempty"`
	// Delivering means that the node leads a bucket with a replication or notification rule.
	Delivering bool `json:"delivering,omitempty"`
	// Rebuilds is the progress of repairs and rebuilds in the groups that the node leads.
	Rebuilds rebuildtime.Report `json:"rebuilds,omitzero"`

	Preflight
}

// Twin is a second process with a member's identity, which a node has refused.
type Twin struct {
	Node    ident.Node `json:"node"`
	Refused string     `json:"refused"` // its internode address
	Running string     `json:"running"` // that of the accepted process
}

// Silence is what is known of a member that did not answer.
type Silence struct {
	Cause string
	// Gossip is admin.StateAlive, StateDead or StateUnknown. It is some seconds late.
	Gossip string
}

// Queue is the repair queue of a metadata group.
type Queue struct {
	Pending, Lost int64
	Head          []metadata.RepairRow // its first rows, which have the fewest shards left
	More          bool                 // Head is not all of it
}
