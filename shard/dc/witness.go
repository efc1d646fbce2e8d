package dc

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/edge/portprobe"
	"objstore/internal/verbs"
	"objstore/shard/internal/clientport"
)

const (
	// WitnessLife is how long a target from OpenWitnesses answers. It outlasts one ProbeWitnesses.
	WitnessLife = 6 * time.Second
	// maxWitnesses bounds the targets that are open at once.
	maxWitnesses = 32
)

// Reach is what a port has learned by probing another node.
type Reach uint8

// The results, least conclusive first.
const (
	ReachUnknown  Reach = iota // no probe could be sent, or waited for
	ReachSilent                // probes were sent, and none was answered
	ReachAnswered              // the other node's adapter answered
)

// OpenWitnesses opens a DC target with the given key on each port that serves, for another node to
// probe. It omits the ports on which that fails. Each target closes itself after WitnessLife, and
// reaches only a scratch buffer, like that of a self-test.
func (f *Fabric) OpenWitnesses(key uint64) (targets []Peer) {
	for _, p := range f.ports.Ports {
		opened := make(chan Peer, 1)
		started := f.ports.GoCheck(func(ctx context.Context) {
			defer close(opened)
			f.witness(ctx, p, cmp.Or(key, DefaultKey), opened)
		})
		if !started {
			break
		}
		if target, ok := <-opened; ok {
			targets = append(targets, target)
		}
	}
	return targets
}

// witness opens one target, sends it to opened, and keeps it for its life.
func (f *Fabric) witness(ctx context.Context, p *clientport.Port[*device], key uint64, opened chan<- Peer) {
	status := p.Status()
	if status.Err != nil {
		return
	}
	var l *clientport.Loopback
	select {
	case l = <-f.witnesses:
		defer func() { f.witnesses <- l }()
	default:
		return
	}
	_ = l.Run(f.lib, p.Name.Device, func() error { // the other node then asks a third
		target, err := f.openTarget(l, status.State, key)
		if err == nil {
			target.Partition = status.State.Partition()
			opened <- target
			retry.Pause(ctx, WitnessLife)
		}
		return err
	})
}

// ProbeWitnesses tests whether a port reaches any of the targets that another node has opened. It
// skips those that the port cannot send to, or that only another port has a route to, because their
// silence would prove nothing. No result counts in Stats or Paths.
func (f *Fabric) ProbeWitnesses(ctx context.Context, port string, targets []Peer) Reach {
	at := slices.IndexFunc(f.ports.Ports, func(p *clientport.Port[*device]) bool { return p.Name.String() == port })
	if at < 0 {
		return ReachUnknown
	}
	var candidates []clientport.Candidate
	for _, p := range f.ports.Ports {
		candidates = append(candidates, p.Status())
	}
	wanted, cancel := context.WithTimeout(ctx, resolveWait)
	defer cancel()
	targets = targets[:min(len(targets), maxWitnesses)]
	results := make(chan Reach, len(targets))
	running := 0
	for _, target := range targets {
		target.portProbe = true
		routes, err := f.ports.Router.Rate(candidates, target.dest())
		if err != nil || routes[at] == clientport.ReachNone {
			continue
		}
		if routes[at] == clientport.ReachUnknown && slices.Max(routes) > clientport.ReachUnknown {
			continue
		}
		started := f.ports.GoCheck(func(ctx context.Context) {
			_, err := portProbe{peer: target, caller: target.Address()}.from(ctx, wanted, f.ports.Ports[at])
			results <- reachOf(err)
		})
		if started {
			running++
		}
	}
	best := ReachUnknown
	for ; running > 0 && best != ReachAnswered; running-- {
		best = max(best, <-results)
	}
	return best
}

// reachOf classifies a probe's result. A silent port cannot resolve its next hop either.
func reachOf(err error) Reach {
	switch {
	case err == nil:
		return ReachAnswered
	case errors.Is(err, ErrDown): // it may quote the status of a self-test
		return ReachUnknown
	case errors.Is(err, portprobe.ErrNoAnswer), errors.Is(err, verbs.StatusRetryExceeded),
		errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, syscall.EHOSTUNREACH):
		return ReachSilent
	}
	return ReachUnknown
}
