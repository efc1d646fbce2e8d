package admin

import "time"

// RDMAInfo is one node's RDMA to other nodes. Sizes are bytes.
type RDMAInfo struct {
	Node      uint32            `json:"node"`
	On        bool              `json:"on"`
	MinSize   int64             `json:"min_size"`  // shards of at least this length go by RDMA
	Fallback  string            `json:"fallback"`  // allow or require
	Plaintext bool              `json:"plaintext"` // shards cross in the clear although shard TLS is on
	PoolBytes int64             `json:"pool_bytes"`
	Pages     string            `json:"pages"` // of the pool
	Rails     []RDMARail        `json:"rails"`
	Peers     []RDMAPeer        `json:"peers"`
	Fallbacks map[string]uint64 `json:"fallbacks"`        // shards, by reason; since the start of the process
	Fabric    []string          `json:"fabric,omitempty"` // what the kept result of pfc-check, or its absence, leaves in doubt
	Check     *KeptCheck        `json:"check,omitempty"`  // the kept result; absent when there is none, or it cannot be read

	Skipped []RDMASkippedPort `json:"skipped,omitempty"`
}

// RDMASkippedPort is a port that carries no shards between nodes. S3 over RDMA may still use it.
type RDMASkippedPort struct {
	Port string `json:"port"` // device:port
	Why  string `json:"why"`
}

// KeptCheck is the result that pfc-check keeps on a node's host, and whether the host is still what was checked.
type KeptCheck struct {
	Verdict    string    `json:"verdict"`
	ExitStatus int       `json:"exit_status"`
	Mode       string    `json:"mode"` // host, cluster or active
	Taken      time.Time `json:"taken"`
	AgeSeconds int64     `json:"age_seconds"` // at the time of the answer
	Drift      []string  `json:"drift"`       // parts of the configuration that differ now
}

// RDMARail is one device port, and what it did since the start of the process.
type RDMARail struct {
	Rail             string            `json:"rail"` // device:port[@address]
	Driver           string            `json:"driver"`
	NetDev           string            `json:"netdev,omitempty"`
	Soft             bool              `json:"soft"` // emulated
	Up               bool              `json:"up"`
	State            string            `json:"state"` // active, or why it is not in use
	LinkLayer        string            `json:"link_layer"`
	GID              string            `json:"gid"`
	MTU              int               `json:"mtu"`           // bytes
	TrafficClass     int               `json:"traffic_class"` // −1: InfiniBand has none
	QueuePairs       int64             `json:"queue_pairs"`
	Regions          int64             `json:"regions"`
	PinnedBytes      int64             `json:"pinned_bytes"`
	InflightBytes    int64             `json:"inflight_bytes"`
	InflightMost     int64             `json:"inflight_most_bytes"`
	InflightLimit    int64             `json:"inflight_limit_bytes"`
	OfferedBytes     int64             `json:"offered_bytes"`
	QuarantinedBytes int64             `json:"quarantined_bytes"` // of the offered: until the connection is gone
	Unclosed         int               `json:"unclosed"`          // devices that failed and could not be closed yet
	Counters         map[string]uint64 `json:"counters"`          // events of the transport, by name
	Lost             map[string]uint64 `json:"lost"`              // connections, by reason
	HW               map[string]uint64 `json:"hw_counters"`       // of the driver, by its names

	ServiceLevel *uint8 `json:"service_level,omitempty"`
	PKey         uint16 `json:"pkey,omitempty"` // 0 on Ethernet
}

// RDMAPeer is another node over one rail.
type RDMAPeer struct {
	Node       uint32 `json:"node"`
	Rail       string `json:"rail"`
	Transport  string `json:"transport"` // of large shards now: rdma or tcp
	State      string `json:"state"`     // ready, connecting, circuit_open, no_rail, peer
	Generation uint64 `json:"generation,omitempty"`
	MTU        int    `json:"mtu,omitempty"` // bytes, the smaller of both sides'
	Failures   int    `json:"failures"`      // in a row
	Why        string `json:"why,omitempty"`
}
