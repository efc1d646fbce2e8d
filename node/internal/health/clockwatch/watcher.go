// Package clockwatch asks every other node for its clock, and so keeps the node's medianclock.Clock current.
//
// Raft messages carry clocks too, but only between the few nodes that share a metadata group. Three
// wrong clocks of 24 could be most of those.
package clockwatch

import (
	"context"
	"encoding/binary"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/medianclock"
	"objstore/internal/base/parallel"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const (
	pollInterval = 3 * time.Second
	// startInterval replaces pollInterval while the node has no time, and so cannot lead writes.
	startInterval = 500 * time.Millisecond
	// maxRoundTrip bounds the error of a reading, well below medianclock.Tolerance.
	maxRoundTrip = 2 * time.Second
	replyBytes   = 8
)

// Config is what a Watcher needs. Every field is required.
type Config struct {
	Self    ident.Node
	Clock   *medianclock.Clock
	Caller  wire.Caller
	Peers   func() []ident.Node
	View    func() *cluster.View
	Created time.Time // The cluster's CA is valid from then.
	Log     *slog.Logger
}

// Watcher polls the clocks. It is safe for concurrent use.
type Watcher struct {
	cfg Config
	mu  sync.Mutex // serializes ViewChanged, so that an old count cannot replace a newer one
}

// New returns a watcher. Call it before the node accepts connections.
func New(cfg Config) *Watcher {
	earliest := time.Date(medianclock.EarliestYear, time.January, 1, 0, 0, 0, 0, time.UTC)
	if cfg.Created.Before(earliest) { // An old cluster may have been created on any clock.
		earliest = cfg.Created
	}
	cfg.Clock.SetEarliest(earliest)
	w := &Watcher{cfg: cfg}
	w.ViewChanged()
	return w
}

// Handle serves wire.MethodClock.
func (w *Watcher) Handle(context.Context, wire.Peer, []byte) ([]byte, error) {
	return binary.LittleEndian.AppendUint64(nil, uint64(time.Now().UnixMilli())), nil
}

// Run polls until ctx ends, and logs when this node's clock becomes wrong or right.
func (w *Watcher) Run(ctx context.Context) {
	wasWrong := false
	for {
		w.poll(ctx)
		now := w.cfg.Clock.Read()
		wrong := now.Offset.Abs() > medianclock.Tolerance
		if wrong && !wasWrong {
			w.cfg.Log.Warn("this node's clock differs from the cluster's time; check its NTP client", "offset", now.Offset.Round(time.Second))
		} else if wasWrong && !wrong && now.Agreed {
			w.cfg.Log.Info("this node's clock agrees with the cluster's time again")
		}
		wasWrong = wrong
		pause := pollInterval
		if !now.Agreed {
			pause = startInterval
		}
		if !retry.Pause(ctx, cadence.Next(pause)) {
			return
		}
	}
}

// poll asks all peers at once, so that silent ones do not let the readings of the others grow old.
func (w *Watcher) poll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxRoundTrip)
	defer cancel()
	peers := w.cfg.Peers()
	parallel.For(len(peers), cluster.MaxNodes, func(i int) {
		began := time.Now()
		reply, err := w.cfg.Caller.Call(ctx, peers[i], wire.MethodClock, nil)
		took := time.Since(began) // It exceeds the deadline if this process was stopped meanwhile.
		if err == nil && len(reply) >= replyBytes && took <= maxRoundTrip {
			w.cfg.Clock.Record(peers[i], int64(binary.LittleEndian.Uint64(reply))+took.Milliseconds()/2)
		}
	})
	w.ViewChanged()
}

// ViewChanged tells the clock how many votes to expect. It does not block.
func (w *Watcher) ViewChanged() {
	w.mu.Lock()
	defer w.mu.Unlock()
	v := w.cfg.View()
	members := 0
	for id, n := range v.Nodes {
		if id != w.cfg.Self && !n.Removed && !v.Excluded(id) {
			members++
		}
	}
	others := max(len(w.cfg.Peers()), members)
	if others == 0 && v.Nodes[w.cfg.Self] != nil { // A map that lacks this node is not loaded yet.
		w.cfg.Clock.SetSize(1)
		return
	}
	w.cfg.Clock.SetSize(1 + max(1, others))
}

// Collector returns the metric of this node's offset.
func (w *Watcher) Collector() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "objstore_clock_offset_seconds",
		Help: "This node's clock minus the cluster's time, which is the median of the nodes' clocks.",
	}, func() float64 { return w.cfg.Clock.Read().Offset.Seconds() })
}
