package metrics

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"objstore/admin"
)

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
func (e emitter) rdma(n admin.RDMAInfo) {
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
		e.gauge("rdma_devices_unclosed", "Device handles left open by failures. Five keep the rail down until they close or the node restarts.", float64(r.Unclosed), l...)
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
