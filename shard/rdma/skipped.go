package rdma

import (
	"cmp"
	"fmt"
	"slices"

	"objstore/internal/base/retry"
	"objstore/internal/verbs"
)

// SkippedPort is a discovered port that is not a rail. It pins no memory, and peers do not pair with it.
type SkippedPort struct {
	Port   RailConfig
	Why    error
	number uint8 // its rail number, should it become usable
}

// Skipped returns the ports that are still skipped, each with the latest reason.
func (f *Fabric) Skipped() []SkippedPort {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.mu.skipped)
}

func noLinkError(port RailConfig) error {
	return fmt.Errorf("device %s has no link, or no subnet manager; the node will use it once it is active", port)
}

// retrySkipped makes a port a rail once it is usable: its link, address or DCB state may appear after the node has started.
func (f *Fabric) retrySkipped(port SkippedPort) {
	first := f.cfg.RetryPause / 2
	for pause := first; retry.Pause(f.ctx, pause); pause = retry.Next(pause, first, maxCooldown) {
		plan, err := inspect(&f.cfg, f.lib, port.Port, port.number)
		if err == nil && plan.kind == verbs.GIDTypeIB && plan.atStart.State != verbs.PortActive {
			err = noLinkError(port.Port)
		}
		if err != nil {
			f.setSkipReason(port.number, err)
			continue
		}
		r, err := openRail(f, plan)
		if err != nil { // no retry: each attempt could use up the memlock limit, which the other rails need for their queues
			err = fmt.Errorf("%w; restart the node to use this port", err)
			f.setSkipReason(port.number, err)
			f.event(Event{Kind: "rail_down", Rail: port.Port.String(), Err: err})
			return
		}
		f.addRail(r)
		if r.up() == nil {
			f.event(Event{Kind: "rail_up", Rail: port.Port.String()})
		}
		return
	}
}

func (f *Fabric) setSkipReason(number uint8, why error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.mu.skipped {
		if f.mu.skipped[i].number == number {
			f.mu.skipped[i].Why = why
		}
	}
}

// addRail puts a late rail into service. It copies the lists of rails and paths, because readers use them without the lock.
// Close waits for the caller, so it also closes a rail that is added during shutdown.
func (f *Fabric) addRail(r *rail) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.skipped = slices.DeleteFunc(f.mu.skipped, func(s SkippedPort) bool { return s.number == r.number })
	at, _ := slices.BinarySearchFunc(f.mu.rails, r, func(a, b *rail) int { return cmp.Compare(a.number, b.number) })
	f.mu.rails = slices.Insert(slices.Clone(f.mu.rails), at, r)
	for node, paths := range f.mu.peers {
		f.mu.peers[node] = slices.Insert(slices.Clone(paths), at, f.startPath(r, node, paths[0].peer))
	}
	f.startRail(r)
}
