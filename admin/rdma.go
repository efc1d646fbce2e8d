package admin

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/internal/base/plural"
)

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

	ServiceLevel *uint8 `json:"service_level,omitempty"` // nil from older nodes
	PKey         uint16 `json:"pkey,omitempty"`          // 0 on Ethernet and from older nodes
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

// writeRDMA prints the section of `admin info`; nothing when RDMA is on nowhere.
func (i *Info) writeRDMA(w io.Writer) {
	nodes, names := i.RDMA, i.NodeNames()
	if len(nodes) == 0 {
		return
	}
	fmt.Fprintln(w, "\nRDMA NODE\tRAIL\tSTATE\tGID\tMTU\tCLASS\tQPS\tIN FLIGHT\tQUARANTINED\tSL\tP_KEY")
	for _, n := range nodes {
		for _, r := range n.Rails {
			name := r.Rail
			if r.Soft {
				name += " (soft)"
			}
			class := fmt.Sprint(r.TrafficClass)
			if r.TrafficClass < 0 {
				class = "-"
			}
			level, pkey := "-", "-"
			if r.ServiceLevel != nil {
				level = fmt.Sprint(*r.ServiceLevel)
			}
			if r.PKey != 0 {
				pkey = fmt.Sprintf("0x%04x", r.PKey)
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%s\t%d\t%s of %s\t%s\t%s\t%s\n", i.nodeName(n.Node), name, r.State, r.GID, r.MTU, class, r.QueuePairs,
				measured(r.InflightBytes), human(uint64(r.InflightLimit)), measured(r.QuarantinedBytes), level, pkey)
		}
	}
	fmt.Fprintln(w, "\nRDMA NODE\tPEER\tRAIL\tTRANSPORT\tSTATE\tFAILURES\tWHY")
	for _, n := range nodes {
		for _, p := range n.Peers {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\n", i.nodeName(n.Node), i.nodeName(p.Node), p.Rail, p.Transport, p.State,
				p.Failures, names.Annotate(p.Why))
		}
	}
	plain := false
	for _, n := range nodes {
		name := i.nodeName(n.Node)
		plain = plain || n.Plaintext
		for _, port := range n.Skipped {
			fmt.Fprintf(w, "\nnode %s: port %s carries no shards: %s\n", name, port.Port, port.Why)
		}
		var words []string
		for _, reason := range slices.Sorted(maps.Keys(n.Fallbacks)) {
			if c := n.Fallbacks[reason]; c > 0 {
				words = append(words, fmt.Sprintf("%s %d", reason, c))
			}
		}
		if len(words) > 0 {
			fmt.Fprintf(w, "\nnode %s, shards that RDMA did not carry: %s\n", name, strings.Join(words, ", "))
		}
		if c := n.Check; c != nil {
			drift := "nothing has changed since"
			if len(c.Drift) > 0 {
				drift = plural.Count(len(c.Drift), "change") + " since"
			}
			fmt.Fprintf(w, "\nnode %s: pfc-check (%s) reported %s on %s, %s ago; %s\n", name, c.Mode, c.Verdict, c.Taken.UTC().Format("2006-01-02 15:04 UTC"),
				ago(time.Duration(c.AgeSeconds)*time.Second), drift)
		}
		for _, doubt := range n.Fabric {
			fmt.Fprintf(w, "\nwarning: node %s: %s\n", name, doubt)
		}
	}
	if plain {
		fmt.Fprintln(w, "\nRDMA carries shards unencrypted although shard TLS is on: the RDMA network must be isolated")
	}
}

// measured formats a size for which 0 means none, not unknown.
func measured(bytes int64) string {
	if bytes <= 0 {
		return "0 B"
	}
	return human(uint64(bytes))
}

// ago writes an age in the unit that fits.
func ago(d time.Duration) string {
	switch days := int(d.Hours() / 24); {
	case days > 0:
		return plural.Count(days, "day")
	case d >= time.Hour:
		return plural.Count(int(d.Hours()), "hour")
	}
	return plural.Count(int(max(d, 0).Minutes()), "minute")
}

// rdmaCounterHelp describes the entries of RDMARail.Counters.
var rdmaCounterHelp = map[string]string{
	"offers":              "Buffers offered to other nodes for reading.",
	"abandoned_offers":    "Offers given up, whose memory is held until their connection is closed.",
	"reads":               "RDMA reads posted.",
	"pulled_bytes":        "Bytes read from other nodes.",
	"failed_pulls":        "Offers of other nodes that could not be read.",
	"stalls":              "Reads that timed out without progress.",
	"connections":         "Connections established.",
	"failed_connections":  "Failed attempts to connect.",
	"refused_hellos":      "Invalid handshakes from other nodes; every rail shows the node's total.",
	"undrained":           "Connections closed before all their work requests completed.",
	"unknown_completions": "Completions that matched no work request.",
	"refused_access":      "Queue pairs that the device stopped because of another node's request.",
	"async_events":        "Asynchronous events from the device.",
	"reopened":            "Times that the device was opened again after it failed.",
	"retry_exceeded":      "Work requests that the other adapter did not answer.",
	"rnr_exceeded":        "Work requests that failed because the receiver was not ready.",
	"flushed":             "Work requests flushed after another failure.",
	"remote_errors":       "Work requests that the other adapter refused.",
	"other_errors":        "Work requests that failed for another reason.",
}

// rdma emits one node's RDMA.
func (e emitter) rdma(n RDMAInfo) {
	e.gauge("rdma_pool_bytes", "Registered memory of this node.", float64(n.PoolBytes))
	for _, r := range n.Rails {
		l := []string{"rail", r.Rail}
		e.gauge("rdma_info", "Always 1.", 1, "rail", r.Rail, "driver", r.Driver, "soft", fmt.Sprint(r.Soft), "gid", r.GID)
		e.gauge("rdma_up", "1 when the rail is in use.", flag(r.Up), l...)
		e.gauge("rdma_mtu_bytes", "Active MTU of the port.", float64(r.MTU), l...)
		e.gauge("rdma_queue_pairs", "Queue pairs.", float64(r.QueuePairs), l...)
		e.gauge("rdma_regions", "Memory regions.", float64(r.Regions), l...)
		e.gauge("rdma_pinned_bytes", "Memory pinned for this rail.", float64(r.PinnedBytes), l...)
		e.gauge("rdma_inflight_bytes", "Bytes being read into this device.", float64(r.InflightBytes), l...)
		e.gauge("rdma_inflight_most_bytes", "Peak bytes in flight into this device.", float64(r.InflightMost), l...)
		e.gauge("rdma_inflight_limit_bytes", "Limit on bytes in flight into this device.", float64(r.InflightLimit), l...)
		e.gauge("rdma_offered_bytes", "Bytes that other nodes may read now.", float64(r.OfferedBytes), l...)
		e.gauge("rdma_quarantined_bytes", "Offered bytes that cannot be reused until their connection is closed.", float64(r.QuarantinedBytes), l...)
		e.gauge("rdma_devices_unclosed", "Old handles of the rail's device that could not be closed yet after a failure; with five the rail stays down until they close or the node restarts.", float64(r.Unclosed), l...)
		for _, name := range slices.Sorted(maps.Keys(r.Counters)) {
			e.counter("rdma_"+name+"_total", cmp.Or(rdmaCounterHelp[name], "Events of the RDMA transport."), float64(r.Counters[name]), l...)
		}
		for _, reason := range slices.Sorted(maps.Keys(r.Lost)) {
			e.counter("rdma_connections_lost_total", "Connections lost, by reason.", float64(r.Lost[reason]), append(l, "reason", reason)...)
		}
		for _, name := range slices.Sorted(maps.Keys(r.HW)) {
			e.counter("rdma_hw_counter", "Counters of the driver, by its own names.", float64(r.HW[name]), append(l, "counter", name)...)
		}
	}
	ready := map[string]int{}
	for _, p := range n.Peers {
		ready[p.State]++
	}
	for _, state := range slices.Sorted(maps.Keys(ready)) {
		e.gauge("rdma_paths", "Paths to other nodes, by state.", float64(ready[state]), "state", state)
	}
}
