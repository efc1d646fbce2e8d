package rdmasetup

import (
	"fmt"
	"sync"
	"time"

	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/shard"
	"objstore/shard/rdma"
)

// pathWarningEvery is the shortest time between two warnings about the same failure of a path.
const pathWarningEvery = 10 * time.Minute

type pathFailure struct {
	rail   string
	peer   ident.Node
	reason shard.Reason
}

// pathWarnings decides which failed connection attempts appear in the default log. It holds at most two entries per path.
type pathWarnings struct {
	mu struct {
		sync.Mutex
		last map[pathFailure]time.Time
	}
}

// due reports whether e deserves a warning: the peer refused the connection, or it failed several times in a row. Single
// failures are normal while nodes start.
func (w *pathWarnings) due(e rdma.Event, now time.Time) bool {
	if e.Kind != "path_failed" || (e.Reason != shard.ReasonPeer && e.Reason != shard.ReasonCircuit) {
		return false
	}
	key := pathFailure{e.Rail, e.Peer, e.Reason}
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.mu.last[key]) < pathWarningEvery {
		return false
	}
	if w.mu.last == nil {
		w.mu.last = map[pathFailure]time.Time{}
	}
	w.mu.last[key] = now
	return true
}

// onEvent hears what the rails and paths report.
func (r *RDMA) onEvent(e rdma.Event, warnings *pathWarnings) {
	r.cfg.Metrics.Event("rdma_" + e.Kind)
	args := []any{"rail", e.Rail}
	if e.Peer != 0 {
		args = append(args, "peer", e.Peer)
	}
	if e.Reason != shard.ReasonNone {
		args = append(args, "reason", e.Reason.String())
	}
	if e.Err != nil {
		args = append(args, "error", e.Err)
	}
	if warnings.due(e, time.Now()) {
		r.cfg.Log.Warn(e.Kind, args...)
		return
	}
	switch e.Kind {
	case "rail_down", "rail_up":
		r.cfg.Log.Warn(e.Kind, args...)
	case "stuck":
		r.cfg.Log.Error("a queue pair or device could not be destroyed; its memory is quarantined until that succeeds", args...)
	case "path_up", "path_down", "hello_refused":
		r.cfg.Log.Info(e.Kind, args...)
	default:
		r.cfg.Log.Debug(e.Kind, args...)
	}
}

// printBanner prints what RDMA runs on, and what it does not protect.
func (r *RDMA) printBanner(s *config.Settings) {
	for _, rail := range r.fabric.Rails() {
		soft := ""
		if rail.Soft {
			soft = ", soft: emulated, for testing only"
		}
		class := fmt.Sprintf("traffic class %d", rail.Class)
		if rail.Class < 0 {
			class = fmt.Sprintf("InfiniBand, P_Key 0x%04x", rail.PKey)
		}
		fmt.Fprintf(r.cfg.Out, "RDMA: %s (%s) %s, MTU %d, %s, service level %d%s\n", rail.Rail, rail.Driver, rail.GID, rail.MTU, class, rail.ServiceLevel, soft)
		if rail.Addresses > 1 {
			fmt.Fprintf(r.cfg.Out, "RDMA: warning: %s has %d addresses and chooses by route; to keep shards on one network, name it in OBJ_RDMA_DEVICES as %s@address\n",
				rail.Rail, rail.Addresses, rail.Rail)
		}
	}
	fmt.Fprintf(r.cfg.Out, "RDMA: %s registered (%s); shards of %s and more, fallback to TCP: %s\n", config.FormatSize(int64(r.mem.Len())), r.pages,
		config.FormatSize(s.RDMAMinSize), s.RDMAFallback)
	if !r.hugePages {
		fmt.Fprintln(r.cfg.Out, "RDMA: no huge pages: the adapter needs more translation entries; reserve pages in /sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages")
	}
	if s.ShardTLS && s.RDMAPlaintext == "warn" {
		fmt.Fprintln(r.cfg.Out, "RDMA: warning: shards sent over RDMA are neither encrypted nor authenticated, regardless of OBJ_SHARD_TLS; the RDMA network must be isolated")
	}
}
