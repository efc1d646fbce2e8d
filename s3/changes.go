package s3

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"objstore/s3/apierr"
)

// One caller's allowance for creating, deleting and configuring buckets through one node.
const (
	concurrentChanges = 8
	changeBurst       = 10_000
	changesPerSecond  = 10
	changeWait        = 10 * time.Second
)

// changeLimits paces the changes of buckets. Each one is parsed, committed on every node and synced
// to the audit log, so one user's flood would delay the command that disables it, and fill the
// log's disk. Callers share nothing here: a stalled change delays only those of its own user.
// The zero value is ready.
type changeLimits struct {
	mu struct {
		sync.Mutex
		byCaller map[string]changeLimit
	}
}

type changeLimit struct {
	running chan struct{}
	rate    *rate.Limiter
}

func (l *changeLimits) of(caller string) changeLimit {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit, ok := l.mu.byCaller[caller]
	if ok {
		return limit
	}
	if l.mu.byCaller == nil {
		l.mu.byCaller = map[string]changeLimit{}
	}
	maps.DeleteFunc(l.mu.byCaller, func(_ string, other changeLimit) bool {
		return len(other.running) == 0 && other.rate.Tokens() >= changeBurst
	})
	limit = changeLimit{make(chan struct{}, concurrentChanges), rate.NewLimiter(changesPerSecond, changeBurst)}
	l.mu.byCaller[caller] = limit
	return limit
}

// admit waits for the caller's turn. Unless it fails, call done when the change has ended.
func (l *changeLimits) admit(ctx context.Context, caller string) (done func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, changeWait)
	defer cancel()
	limit := l.of(caller)
	select {
	case limit.running <- struct{}{}:
		if limit.rate.Wait(ctx) == nil {
			return func() { <-limit.running }, nil
		}
		<-limit.running
	case <-ctx.Done():
	}
	return nil, apierr.Errorf(apierr.SlowDown,
		"Too many of your changes of buckets are waiting. Retry, and send at most %d at once.", concurrentChanges)
}

// admitChange admits a request that changes a bucket. It comes before authorization, so that the
// rights are those after the wait, and a refusal is no audit event. Root never waits.
func (q *request) admitChange() (done func(), err error) {
	if who := q.grant.Identity; who != nil && who.Root && !who.Temporary {
		return func() {}, nil
	}
	q.w.slot.pause() // the changes ahead may be waiting for their clients
	if done, err = q.h.changes.admit(q.ctx(), q.caller.Caller); err != nil {
		return nil, cmp.Or(q.checkClient(), err)
	}
	q.w.slot.resume()
	return done, nil
}
