package hwcheck

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

const revokeAttempts = 50 // a host with few cores often notices the first byte too late

var errMissed = errors.New("each GET ended before its key was revoked; raise --check-size")

// checkRevocation tests invariant 15: once a key is revoked, no write lands, even though the adapter
// may give the same key to the next registration. A client also hangs up when it revokes a key. The
// check does not, so that the node keeps writing and only the adapter protects the memory.
func (c *check) checkRevocation(ctx context.Context, k link) {
	row := k.row("revoked key", "after a key is revoked during a GET, no byte changes, the GET fails, and the next one works")
	c.run(ctx, row, func(s *scope) (saw string, err error) {
		r, err := k.newRegion(s, c.opts.Size)
		if err != nil {
			return "", err
		}
		t, err := c.provenTarget(ctx, s, k, r)
		if err != nil {
			return "", err
		}
		for attempt := range revokeAttempts {
			if saw, err = c.revokeDuringGet(ctx, t, r); !errors.Is(err, errMissed) {
				saw = fmt.Sprintf("in attempt %d, %s", attempt+1, saw)
				break
			}
		}
		if err != nil {
			return "", err
		}
		return c.thenNext(ctx, k, t.survivor(), r, saw)
	})
}

// revokeDuringGet revokes the key when the first byte has arrived. It returns errMissed if all had.
func (c *check) revokeDuringGet(ctx context.Context, t *target, r *region) (string, error) {
	clear(r.bytes)
	snapshot := slices.Clone(r.bytes)
	token := t.token(r, len(r.bytes))
	var (
		a      answer
		getErr error
		ended  atomic.Bool
		get    sync.WaitGroup
	)
	get.Go(func() {
		defer ended.Store(true)
		a, getErr = t.get(ctx, c.bucket, largeKey, token)
	})
	defer get.Wait()
	for r.bytes[0] == 0 && !ended.Load() { // a transfer may last less than the shortest sleep
		runtime.Gosched()
	}
	if err := r.mr.Close(); err != nil {
		return "", err
	}
	unfinished := r.bytes[len(r.bytes)-1] == 0 // the GET could end while the snapshot is taken
	if err := r.register(); err != nil {
		return "", err
	}
	copy(snapshot, r.bytes)
	get.Wait()
	changed := differing(r.bytes, snapshot)
	switch {
	case changed > 0 || (unfinished && r.bytes[len(r.bytes)-1] != 0):
		return "", mismatchf("at least %d bytes changed after the revocation; the GET ended with %s", max(changed, 1), a)
	case getErr != nil:
		return "", getErr
	case a.refusal == nil && !unfinished:
		return "", errMissed
	case a.reason() != reasonAccess:
		return "", mismatchf("no byte changed, but the GET ended with %s instead of %s", a, reasonAccess)
	}
	return fmt.Sprintf("%d of %d bytes had arrived, and none changed afterwards; %s", arrived(snapshot), len(snapshot), a), nil
}
