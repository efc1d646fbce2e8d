package cluster

import (
	"objstore/erasure"
	"objstore/internal/ident"
)

// Op says which group-0 command an entry is. Entries are JSON: group 0 changes rarely and is read by people.
type Op string

const (
	OpInit         Op = "init"          // first entry: cluster id, format, root credential, CA (sealed), expected nodes
	OpAddNode      Op = "add_node"      // hands out a node number; consumes a join token; may put the node in the place of another
	OpUpdateNode   Op = "update_node"   // addresses and start id, at each start; with Removed: the node leaves for ever
	OpAddDrive     Op = "add_drive"     // hands out a drive number
	OpDriveState   Op = "drive_state"   // fence, activate, new incarnation
	OpForm         Op = "form"          // fixes default profile, PG table and metadata groups, once
	OpSetReplicas  Op = "set_replicas"  // a group's members changed
	OpCreateBucket Op = "create_bucket" // name → creating, with a random id and a group
	OpBucketState  Op = "bucket_state"  // creating → active, active → deleting, deleting → active
	OpRemoveBucket Op = "remove_bucket" // deleting → gone
	OpAddToken     Op = "add_token"     // hash and expiry of a one-time join token
	OpSetSetting   Op = "set_setting"

	OpRaiseFormat    Op = "raise_format"    // raises the cluster's format level to Format
	OpRetireReplicas Op = "retire_replicas" // the replicas in Retire, on Drive{ID, Incarnation}, are lost

	OpStartMoves     Op = "start_moves"     // gives the slots in Moves to other drives, if the map is still at Epoch
	OpFinishMoves    Op = "finish_moves"    // Group has moved all its shards of the slots in Finished
	OpAddSources     Op = "add_sources"     // makes the From drives of Moves sources of their slots
	OpCancelMoves    Op = "cancel_moves"    // ends unfinished drains, and reverses drain and balance moves
	OpDriveMode      Op = "drive_mode"      // sets Mode on the drives in DriveIDs
	OpDriveHealth    Op = "drive_health"    // sets DownSince, Out and, unless it is 0, Capacity of each of Drives
	OpSetRack        Op = "set_rack"        // sets Node.Rack
	OpSetMaintenance Op = "set_maintenance" // sets Node.Maintenance
	OpAddPGs         Op = "add_pgs"         // appends PGs to the table
	OpRestorePGs     Op = "restore_pgs"     // appends PGs that the table lost in a disaster
	OpSetProfile     Op = "set_profile"     // makes Profile the default for new writes

	// These take their arguments from Command.IAM.
	OpCreateUser   Op = "create_user"   // with its rights and its first access key
	OpUpdateUser   Op = "update_user"   // changes its rights, groups, state or RDMA networks
	OpDeleteUser   Op = "delete_user"   // with its access keys and roles
	OpCreateGroup  Op = "create_group"  // a group of users
	OpUpdateGroup  Op = "update_group"  // changes its rights
	OpDeleteGroup  Op = "delete_group"  // if it has no members
	OpCreateKey    Op = "create_key"    // for the user Name, or for root
	OpUpdateKey    Op = "update_key"    // disables or enables the access key Name
	OpDeleteKey    Op = "delete_key"    // the access key Name
	OpPutPolicy    Op = "put_policy"    // creates or replaces a named policy
	OpDeletePolicy Op = "delete_policy" // if it is not attached

	OpPutProvider    Op = "put_provider"    // creates or replaces an OpenID Connect provider
	OpDeleteProvider Op = "delete_provider" // if it has no roles, or with them
	OpPutRole        Op = "put_role"        // creates or replaces a role
	OpDeleteRole     Op = "delete_role"

	OpSetMasterKey Op = "set_master_key" // adds, changes or removes Command.MasterKey

	// These also name a bucket by Bucket and BucketID. An empty value removes the setting.
	OpSetBucketPolicy      Op = "set_bucket_policy"
	OpSetPublicAccessBlock Op = "set_public_access_block"
	OpSetCORS              Op = "set_cors"
	OpSetOwnership         Op = "set_ownership" // Disabled says whether the ownership controls are deleted
)

// Command is one group-0 entry. Only the fields that Op names are set. Now is stamped by the leader.
type Command struct {
	Op        Op       `json:"op"`
	RequestID ident.ID `json:"request_id"`
	Now       int64    `json:"now,omitempty"` // Unix milliseconds
	// FirstIndex is the group-0 index the proposer had applied when it first tried this request id; 0 until a try may
	// have been proposed. A retry older than the dedup window is answered OutcomeUnknown and never applied.
	FirstIndex uint64 `json:"first_index,omitempty"`

	ClusterID  ident.ID          `json:"cluster_id,omitzero"`
	Format     uint32            `json:"format,omitempty"` // OpAddNode: the newest level that the node supports; 0 skips the check
	Expect     int               `json:"expect,omitempty"`
	AccessKey  string            `json:"access_key,omitempty"`
	Secret     string            `json:"secret,omitempty"`
	CACert     []byte            `json:"ca_cert,omitempty"`
	CAKey      []byte            `json:"ca_key,omitempty"`
	GossipKey  []byte            `json:"gossip_key,omitempty"`
	Node       *Node             `json:"node,omitempty"`
	Drive      *Drive            `json:"drive,omitempty"`
	Drives     []Drive           `json:"drives,omitempty"`   // OpAddNode: the folders that take the places of Replaces' drives
	Token      string            `json:"token,omitempty"`    // hex SHA-256 of the token
	Replaces   ident.Node        `json:"replaces,omitempty"` // OpAddToken: whose place its user takes
	Expires    int64             `json:"expires,omitempty"`
	Profile    erasure.Profile   `json:"profile,omitzero"`
	PGCount    int               `json:"pg_count,omitempty"`
	GroupCount int               `json:"group_count,omitempty"`
	Group      ident.Group       `json:"group,omitempty"`
	Replicas   []Replica         `json:"replicas,omitempty"`
	Bucket     string            `json:"bucket,omitempty"`
	BucketID   ident.ID          `json:"bucket_id,omitzero"`
	Owner      string            `json:"owner,omitempty"`
	State      uint8             `json:"state,omitempty"`
	Attempt    uint64            `json:"attempt,omitempty"` // OpBucketState deleting → active: the Attempt it undoes
	Settings   map[string]string `json:"settings,omitempty"`
	Retire     []RetiredReplica  `json:"retire,omitempty"`
	// LastNode, for OpRaiseFormat, is the highest node number in the view whose members were checked. If a node has
	// joined since, the command is refused. 0 skips the check.
	LastNode ident.Node `json:"last_node,omitempty"`

	Epoch    uint64         `json:"epoch,omitempty"` // of the map that the proposer planned on
	Moves    []SlotMove     `json:"moves,omitempty"`
	Finished []FinishedMove `json:"finished,omitempty"`
	DriveIDs []ident.Drive  `json:"drive_ids,omitempty"` // OpFinishMoves: sources that may still have old copies
	Mode     DriveMode      `json:"mode,omitempty"`
	PGs      []PG           `json:"pgs,omitempty"`

	CreateLocked bool `json:"create_locked,omitempty"` // OpCreateBucket: see Bucket.CreateLocked

	IAM       *IAMChange       `json:"iam,omitempty"`
	MasterKey *MasterKeyChange `json:"master_key,omitempty"`
	Target    *Target          `json:"target,omitempty"`

	// These need format.KeyRotation. A new access key or join token names the generation that it was made with.
	KeyGeneration uint32        `json:"key_generation,omitempty"`
	KeyStep       KeyStep       `json:"key_step,omitempty"`
	Resealed      []ResealedKey `json:"resealed,omitempty"`

	AbandonShards bool `json:"abandon_shards,omitempty"` // OpAddToken: objects that need the shards of Replaces may be lost
}

// CommandResult is what apply answers. Code 0 is success, else 1 + oerr.Kind.
type CommandResult struct {
	Code   uint8       `json:"code,omitempty"`
	Detail string      `json:"detail,omitempty"`
	Node   ident.Node  `json:"node,omitempty"`
	Drive  ident.Drive `json:"drive,omitempty"`
	Places []Place     `json:"places,omitempty"` // of the command's Drives, in their order
	Bucket *Bucket     `json:"bucket,omitempty"`
	Index  uint64      `json:"index,omitempty"`
}

// Place is the drive that a folder became.
type Place struct {
	Drive       ident.Drive       `json:"drive"`
	Incarnation ident.Incarnation `json:"incarnation"`
}
