package dc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/internal/staged"
)

// probed remembers which targets have lately been seen to receive what is written to them. DC does not negotiate the
// path MTU, and where both sides' differ, adapters have been seen to acknowledge WRITEs that never arrive. Only packets
// longer than the smaller MTU are lost: what was seen of short ones says nothing of longer ones.
type probed struct {
	mu struct {
		sync.Mutex
		seen map[target]proof
	}
}

// proof is that a WRITE of this many bytes arrived, or that it cannot be known.
type proof struct {
	at    time.Time
	bytes int // at most probeSize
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

// due says whether a WRITE of n bytes at most has to be read back.
func (p *probed) due(peer Peer, n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	seen, ok := p.mu.seen[targetOf(peer)]
	return !ok || time.Since(seen.at) >= probeEvery || seen.bytes < min(n, probeSize)
}

// right remembers that n bytes arrived, or that nothing better than not knowing is to be had.
func (p *probed) right(peer Peer, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.seen) >= maxProbed {
		for t, seen := range p.mu.seen {
			if time.Since(seen.at) >= probeEvery {
				delete(p.mu.seen, t)
			}
		}
		if len(p.mu.seen) >= maxProbed {
			return // not remembered: probed again
		}
	}
	p.mu.seen[targetOf(peer)] = proof{time.Now(), n}
}

// forget is for when an own port's MTU or address has changed.
func (p *probed) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.mu.seen)
}

func (p *probed) wrong(peer Peer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.mu.seen, targetOf(peer))
}

// errUnprovable means that the client's access rights refused the read-back. The WRITEs stand, but the initiator is in ERR.
var errUnprovable = errors.New("the client's memory may not be read back")

// probe reads back the end of a batch's longest WRITE, if that is due, and compares: it went in packets as long as any. What
// the client's rights do not let us read is not provable, which is counted; anything else that keeps the bytes from
// coming back fails the order.
func (o *Order) probe(ctx context.Context, in *initiator, batch []staged.Request) error {
	longest := slices.MaxFunc(batch, func(a, b staged.Request) int { return a.Length - b.Length })
	n := min(longest.Length, probeSize)
	if longest.Op == verbs.OpRead || !o.f.probed.due(o.spec.Peer, n) {
		return nil
	}
	sent, _, err := o.local(longest)
	if err != nil {
		return err
	}
	sent = sent[len(sent)-n:]
	at := o.f.staging.probeOffset(in.index)
	sge, err := o.on.mr.SGE(at, n)
	if err != nil {
		return err
	}
	back := o.f.staging.mem.Bytes()[at : at+n]
	for i := range back { // what was left here by another probe must not pass for this one's
		back[i] = ^sent[i]
	}
	err = o.run(ctx, in, o.request(probeID, verbs.OpRead, sge, longest.Offset+uint64(longest.Length-n)))
	return o.judge(err, sent, back)
}

func (o *Order) judge(err error, sent, back []byte) error {
	p, c := o.f.probed, o.count
	switch {
	case err == nil && bytes.Equal(sent, back):
		c.probeRight.Add(1)
		p.right(o.spec.Peer, len(sent))
		return nil
	case err == nil:
		c.probeWrong.Add(1)
		p.wrong(o.spec.Peer)
		return ErrNotDelivered
	case errors.Is(err, verbs.StatusRemoteAccess):
		c.probeRefused.Add(1)
		p.right(o.spec.Peer, probeSize) // asking again soon would only break another initiator
		return errUnprovable
	default:
		c.probeWrong.Add(1)
		p.wrong(o.spec.Peer)
		return fmt.Errorf("reading back what was written: %w", err)
	}
}
