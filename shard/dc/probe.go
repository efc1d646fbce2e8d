package dc

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/internal/staged"
)

// closingRead is the READ that is posted behind a batch of WRITEs.
//
// A WRITE completes when the client's adapter has accepted it. Its bytes may still be queued on
// PCIe, and the HTTP response can overtake them. A READ is answered only after the earlier WRITEs of
// its queue pair are in memory. A transfer's batches may use different initiators, so each needs one.
//
// Invariant: a batch of WRITEs succeeds only after its closing READ has. The one exception is a
// client that forbids READs and has not asked for relaxed ordering.
//
// The READ usually fetches one byte and ignores it. When a probe is due, it fetches the end of the
// longest WRITE instead, which went in packets as long as any, and the bytes are compared.
type closingRead struct {
	wr   verbs.DCWR
	sent []byte // what a probe must find; nil if this is no probe
	back []byte // where the READ puts its bytes
}

// errUnprovable means that the client's access rights refused the closing READ. The WRITEs stand,
// but the initiator is in ERR.
var errUnprovable = errors.New("the client's memory may not be read back")

// closingReadFor returns nil for a batch of READs, and for a client that is known to forbid READs.
func (o *Order) closingReadFor(in *initiator, batch []staged.Request) (*closingRead, error) {
	from, n := batch[len(batch)-1], 1
	if from.Op == verbs.OpRead {
		return nil, nil
	}
	seen := o.f.probed.lookUp(o.spec.Peer)
	if seen.refused && !o.spec.Window.Relaxed {
		return nil, nil
	}
	longest := slices.MaxFunc(batch, func(a, b staged.Request) int { return a.Length - b.Length })
	probe := seen.bytes < min(longest.Length, probeSize)
	if probe {
		from, n = longest, min(longest.Length, probeSize)
	}
	at := o.f.staging.probeOffset(in.index)
	sge, err := o.on.mr.SGE(at, n)
	if err != nil {
		return nil, err
	}
	r := &closingRead{wr: o.request(probeID, verbs.OpRead, sge, from.Offset+uint64(from.Length-n)), back: o.f.staging.mem.Bytes()[at : at+n]}
	if !probe {
		return r, nil
	}
	sent, _, err := o.local(from)
	if err != nil {
		return nil, err
	}
	r.sent = sent[len(sent)-n:]
	for i := range r.back { // what another READ left here must not pass for this one's
		r.back[i] = ^r.sent[i]
	}
	return r, nil
}

// judge returns the result of a batch whose WRITEs were acknowledged, and whose closing READ ended
// with err.
func (o *Order) judge(r *closingRead, err error) error {
	p, c, peer := o.f.probed, o.count, o.spec.Peer
	switch {
	case errors.Is(err, verbs.StatusRemoteAccess):
		c.probeRefused.Add(1)
		if o.spec.Window.Relaxed {
			return fmt.Errorf("memory with relaxed ordering must allow the closing READ: %w", err)
		}
		p.remember(peer, proof{refused: true}) // asking again soon would only break another initiator
		return errUnprovable
	case r.sent == nil:
		return err
	case err != nil:
		err = fmt.Errorf("reading back what was written: %w", err)
	case bytes.Equal(r.sent, r.back):
		c.probeRight.Add(1)
		p.remember(peer, proof{bytes: len(r.sent)})
		return nil
	default:
		err = ErrNotDelivered
	}
	c.probeWrong.Add(1)
	p.drop(peer)
	return err
}

// probed remembers for probeEvery what the READs to each target have shown. DC does not negotiate the
// path MTU, and where both sides' differ, adapters have been seen to acknowledge WRITEs that never
// arrive. Only packets longer than the smaller MTU are lost, so short WRITEs prove nothing about
// longer ones.
type probed struct {
	mu struct {
		sync.Mutex
		seen map[target]proof
	}
}

// proof is what is known of a target. The zero proof is that nothing is.
type proof struct {
	at      time.Time
	bytes   int  // a WRITE of this many bytes arrived; at most probeSize
	refused bool // the client's access rights refused a READ
}

type target struct {
	way
	number uint32
}

func newProbed() *probed {
	p := &probed{}
	p.mu.seen = map[target]proof{}
	return p
}

func targetOf(p Peer) target { return target{wayOf(p), p.Target} }

func (p *probed) lookUp(peer Peer) proof {
	p.mu.Lock()
	defer p.mu.Unlock()
	if seen := p.mu.seen[targetOf(peer)]; time.Since(seen.at) < probeEvery {
		return seen
	}
	return proof{}
}

func (p *probed) remember(peer Peer, seen proof) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.seen) >= maxProbed {
		for t, old := range p.mu.seen {
			if time.Since(old.at) >= probeEvery {
				delete(p.mu.seen, t)
			}
		}
		if len(p.mu.seen) >= maxProbed {
			return // not remembered: probed again
		}
	}
	seen.at = time.Now()
	p.mu.seen[targetOf(peer)] = seen
}

// forget is for when an own port's MTU or address has changed.
func (p *probed) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.mu.seen)
}

func (p *probed) drop(peer Peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.mu.seen, targetOf(peer))
}
