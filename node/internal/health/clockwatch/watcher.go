// Package clockwatch tells the node's medianclock.Clock how many nodes vote, and reports its offset.
//
// The readings come from the path probes (wire.PathsConfig.OnClock), which reach every node. Raft
// messages carry clocks too, but only between the few nodes that share a metadata group. Three wrong
// clocks of 24 could be most of those.
package clockwatch

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/medianclock"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

const watchInterval = 2 * time.Second

// Config is what a Watcher needs. Every field is required.
type Config struct {
	Self    ident.Node
	Clock   *medianclock.Clock
	Peers   func() []ident.Node
	View    func() *cluster.View
	Created time.Time // The cluster's CA is valid from then.
	Log     *slog.Logger
}

// Watcher follows the members and the offset. It is safe for concurrent use.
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

// Run logs when this node's clock becomes wrong or right, until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	wasWrong := false
	for {
		w.ViewChanged() // Peers can change without the view.
		now := w.cfg.Clock.Read()
		wrong := now.Offset.Abs() > medianclock.Tolerance
		if wrong && !wasWrong {
			w.cfg.Log.Warn("this node's clock differs from the cluster's time; check its NTP client", "offset", now.Offset.Round(time.Second))
		} else if wasWrong && !wrong && now.Agreed {
			w.cfg.Log.Info("this node's clock agrees with the cluster's time again")
		}
		wasWrong = wrong
		if !retry.Pause(ctx, cadence.Next(watchInterval)) {
			return
		}
	}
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
