package config

import (
	"log/slog"
	"time"
)

// Settings are the effective values of one process. Sizes are bytes unless the name says otherwise.
type Settings struct {
	sizing

	// Logging.
	LogLevel  slog.Level
	LogFormat string // "text" or "json"
	AccessLog bool   // one line for each S3 request

	// S3 edge.
	S3Region           string // "" accepts any signing region
	S3SigV2            bool
	S3Domain           string // for virtual-host style requests; "" is path style only
	TrustedProxies     string // ParseProxies reads it
	S3ETag             string // "md5" or "fast"
	RootAccessKey      string // "" generates one; used only when a cluster is made
	RootSecretKey      string
	MaxRequests        int           // S3 requests served at once
	S3RDMA             string        // "auto" or "off"
	S3RDMADecline      string        // "error" or "ok"
	S3RDMADevices      string        // ParseRDMAPorts reads it
	S3RDMAPeer         string        // "address" or "network"
	S3RDMANetworks     string        // ParseNetworks reads it
	S3RDMALocal        string        // "deny" or "allow"
	S3RDMADCKey        string        // ParseDCKey reads it
	S3RDMATrafficClass int           // DSCP<<2 | ECN, or Auto
	S3RDMATimeout      int           // code: an answer nominally takes at most 4.096 µs × 2^code
	S3RDMABufferBytes  int64         // staging memory, registered at start
	S3RDMADirect       string        // auto, on or off: nodes that hold a body place it themselves
	IdleTimeout        time.Duration // how long a body may make no progress

	// RDMA clients.
	S3RDMAServiceLevel  int           // 0 to 15, or Auto
	S3RDMAInfiniBand    string        // "off" or "trusted"
	S3RDMAPKey          uint16        // 0 is auto
	S3RDMAClientTimeout time.Duration // shortest request timeout of any client
	S3RDMAProxies       string        // "possible", "none" or "always"

	// Memory.
	PutBufferBytes   int64 // stripe buffers of puts in flight
	GetBufferBytes   int64 // stripe buffers of gets in flight
	GetCacheBytes    int64 // how much of them may keep hot data; 0 is off
	ShardBufferBytes int64 // buffers of shards that other nodes write and read here
	MetaCacheBytes   int64 // block caches and log entries of the metadata stores, and shard index caches, all drives
	MemoryLimitBytes int64 // soft limit of the Go heap; 0 leaves it to GOMEMLIMIT

	ChangeLogBytes int64 // limit of each bucket's change log

	// Objects.
	InlineBytes int64         // bodies up to this live inside their metadata row
	PutGrace    time.Duration // least wait for the last shards before an early acknowledgement
	HedgeAfter  time.Duration // least wait before a late shard read is hedged to parity

	NodeKeyFile string // seals the secrets on the data drives

	MetricsBucketLabel string // It is id or name.

	BackupMaxAge time.Duration // beyond which status warns; 0 is off

	// Master keys.
	KMSKeyFile        string
	KMSVaultURL       string // of the transit engine's mount
	KMSVaultTokenFile string
	KMSVaultCAFile    string
	KMSCacheTime      time.Duration

	// Between nodes.
	ShardTLS      bool
	DialTimeout   time.Duration
	RetryDeadline time.Duration // how long a request rides over an election before it is answered 503

	// RDMA between nodes.
	RDMAInternode     bool
	RDMAUnchecked     bool   // on although the kept pfc-check says FAIL
	RDMAMinSize       int64  // shards of at least this length go by RDMA
	RDMADevices       string // device[:port][@address],…; "" is every device
	RDMAFallback      string // allow, require
	RDMAInflightBytes int64  // read into one device at one time
	RDMATrafficClass  string // auto or 0 to 255
	RDMAServiceLevel  int    // 0 to 15, or Auto
	RDMAPKey          uint16 // 0 is auto
	RDMAPlaintext     string // warn, refuse
	RDMAPoolBytes     int64  // registered memory: all shard buffers of the node

	// Metadata.
	MetaElectionTimeout time.Duration
	MetaLeaderLease     bool
	MetaHashInterval    time.Duration // how often replicas compare their hashes; 0 never
	MetaLogEntries      int           // log entries kept for lagging replicas, for each group
	MetaGroups          int           // metadata groups at formation

	// Drives.
	DriveReserveBytes int64         // no shard is written below this much free space; 0 is auto: min(max(5 %, 4 GiB), 10 % of the drive)
	DriveBallastBytes int64         // file kept for the metadata store on a full drive; 0 is min(1 GiB, 2 % of the drive)
	DriveSegmentBytes int64         // 0 is 1/64 of the drive, from 4 to 256 MiB
	DriveStuckTimeout time.Duration // a write or sync that takes longer fences its drive
	DriveWorkers      int           // reads at once, and twice the writes of large shards
	DirectIO          string        // auto, on, off
	DirectReads       bool
	VerifyInterval    time.Duration
	VerifyRateBytes   int64 // bytes per second and drive; 0 is auto
	MoveRateBytes     int64 // bytes per second and node; Unlimited is auto, and 0 is no pacing at all
	RepairConcurrency int
	RebuildAfter      time.Duration // 0 is off
	RepairAge         time.Duration // least age of a repair row that came from a commit
	GarbageGrace      time.Duration
	LifecycleInterval time.Duration // 0 is off
	LifecycleDay      time.Duration
	AuthMaxAge        time.Duration // 0 is off
	AuditLog          string        // a file; "" is the node's log
	Rack              string        // the node's rack; "" is none
	TokenTTL          time.Duration // life of a join token unless asked otherwise
	ShutdownTimeout   time.Duration // how long requests in flight may take to end at a stop
	Console           string        // on, off or insecure
	MutexProfile      int           // one in so many lock contentions is sampled; 0 is off
	AdminRuntime      bool          // the Go runtime on the admin port: its metrics, and profiling for the root credential

	// The console's single sign-on.
	ConsoleOIDCProvider   string // "" is off
	ConsoleOIDCClientID   string
	ConsoleOIDCSecretFile string
	ConsoleOIDCScopes     string // separated by spaces
}

// Region returns the region that the cluster reports to clients.
func (s *Settings) Region() string {
	if s.S3Region == "" {
		return "us-east-1"
	}
	return s.S3Region
}
