package repair

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/metadata"
)

// sendAll has the target handle a batch. Unless ctx ends, each shard is handled in the end, or its
// move has failed.
func (p *movePass) sendAll(ctx context.Context, batch []moveShard) {
	for len(batch) > 0 && p.awaitTurn(ctx) == nil {
		batch = p.stillWanted(batch)
		if len(batch) == 0 || p.g.window.Acquire(ctx, 1) != nil {
			return
		}
		began := time.Now()
		reply := p.call(ctx, p.g.node, batch)
		p.g.window.Release(1)
		slow := time.Since(began) >= callTimeout // another refusal would hold up the pass as long
		if ctx.Err() != nil {
			return
		}
		p.markUnclean(reply.Unclean)
		p.reportLost(ctx, batch, reply.Results)
		var again []moveShard
		var delay time.Duration
		for i, r := range reply.Results {
			s := &batch[i]
			if r.State == shardMoved || r.State == shardLost {
				p.noteHandled(s)
				continue
			}
			if r.State != shardLater {
				delay = moveRetryDelay
				s.countTry(r.State)
			}
			switch {
			case s.tries < moveTries && (r.State != shardRefused || !slow):
				again = append(again, *s)
			case r.State == shardRefused:
				p.dropTarget(s.move(), cmp.Or(r.Why, "the target refused the move"))
			case s.garbage: // its other shards may be collected already, and its row may wait for this move
				for _, d := range sourcesOf(p.g.w.deps.Source.View(), s.move()) {
					p.markUnclean([]ident.Drive{d.ID})
				}
			default:
				p.fail(s.move(), r.Why)
			}
		}
		if batch = again; len(batch) > 0 {
			retry.Pause(ctx, delay)
		}
	}
}

// countTry counts a failed try. Waiting for another writer does not count at first: it is making the same shard.
func (s *moveShard) countTry(state shardState) {
	if state == shardBusy && s.busy.IsZero() {
		s.busy = time.Now()
	}
	if state != shardBusy || time.Since(s.busy) > min(byLength(moveBusyWait, s.length()), maxMoveCall) {
		s.tries++
	}
}

// stillWanted drops the moves that have ended or may not run, and returns the shards of the others.
func (p *movePass) stillWanted(queue []moveShard) []moveShard {
	v := p.g.w.deps.Source.View()
	return slices.DeleteFunc(queue, func(s moveShard) bool {
		if !runnable(v, s.move()) {
			p.drop(s.move(), "")
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		m := p.mu.moves[s.move()]
		return m == nil || (m.failed != "" && (s.tries > 0 || !s.busy.IsZero())) // retries cannot save a move that has failed
	})
}

// call sends one batch and returns a result for each shard.
func (p *movePass) call(ctx context.Context, node ident.Node, batch []moveShard) moveReply {
	var bytes int64
	for i := range batch {
		bytes += batch[i].length()
	}
	return p.g.w.callMover(ctx, node, wire.MethodMoveShards, encodeMoveRequest(p.g.group, batch), len(batch),
		min(byLength(rebuildTimeout, bytes), maxMoveCall))
}

// callMover sends a request for n items, and returns a result for each. It gives up as soon as the node is believed dead.
func (w *Worker) callMover(ctx context.Context, node ident.Node, method wire.Method, req []byte, n int, timeout time.Duration) moveReply {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ctx.Err() == nil && w.deps.Alive(node) {
			retry.Pause(ctx, moveInterval)
		}
		cancel()
	})
	var reply moveReply
	raw, err := w.callRenewing(ctx, node, method, req, timeout)
	if err == nil {
		reply, err = decodeMoveReply(raw, n)
	}
	if err != nil {
		why := fmt.Sprintf("node %d does not take shards: %v", node, err)
		if !w.deps.Alive(node) {
			why = fmt.Sprintf("node %d is down", node)
		}
		reply = moveReply{Results: slices.Repeat([]shardResult{{State: shardRefused, Why: why}}, n)}
	}
	return reply
}

// reportLost makes repair rows for the shards that cannot be rebuilt, so that their moves can end. A shard whose row
// could not be written has failed.
func (p *movePass) reportLost(ctx context.Context, batch []moveShard, results []shardResult) {
	byBucket := map[ident.ID][]metadata.Report{}
	for i := range batch {
		if s := &batch[i]; results[i].State == shardLost && !s.garbage {
			byBucket[s.Bucket] = append(byBucket[s.Bucket], metadata.Report{Key: s.Key, Version: s.Version, Blob: s.Blob.ID, Index: s.slot})
		}
	}
	for bucket, reports := range byBucket {
		err := p.g.w.Report(ctx, bucket, reports)
		for i := range batch {
			if err != nil && batch[i].Bucket == bucket && results[i].State == shardLost {
				results[i] = shardResult{State: shardFailed, Why: "cannot record a lost shard: " + err.Error()}
			}
		}
	}
}

func (p *movePass) noteHandled(s *moveShard) {
	if s.garbage {
		return
	}
	p.g.mu.Lock()
	defer p.g.mu.Unlock()
	p.g.mu.handled[s.move()] += s.length()
	if p.g.mu.handled[s.move()] > p.g.mu.stuck[s.move()].handled { // a retry that gets no further is no progress
		p.g.rate.total.Add(s.length())
		p.g.ownRate.total.Add(s.length())
	}
}
