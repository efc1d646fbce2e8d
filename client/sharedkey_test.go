package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
)

func TestSixteenPiecesRunAtOnceWithTheBuffersOwnKey(t *testing.T) {
	c := clientOf(t, Config{}, succeed)
	b := bufferOf(t, c, 16)
	synctest.Test(t, func(t *testing.T) {
		var all sync.WaitGroup
		all.Add(b.n)
		_, err := c.inPieces(t.Context(), b, b.n, 1, func(ctx context.Context, i int, piece *Buffer) (Result, error) {
			l, err := piece.lease(ctx, c.nodes.primary(), 1)
			must(t, err)
			defer l.release()
			if l.mr == nil || l.mr != lastingMR(b) || l.offset() != i {
				t.Errorf("piece %d has %+v", i, l)
			}
			all.Done()
			all.Wait()
			return Result{}, nil
		})
		must(t, err)
	})
	if !b.region.keys[c.nodes.primary()].tryLease() {
		t.Error("the key is still held")
	}
}

func TestASharedKeyIsRevokedAfterItsOtherRequestsAndBeforeRevokeReturns(t *testing.T) {
	for name, want := range map[string]error{"revoked": nil, "stuck": ErrNotRevoked} {
		t.Run(name, func(t *testing.T) {
			c := clientOf(t, Config{}, succeed)
			b := bufferOf(t, c, 100)
			key := lastingMR(b)
			piece := &Buffer{region: b.region, n: 1, shared: &sharedKeys{keys: map[*adapter]*sharedKey{}}}
			synctest.Test(t, func(t *testing.T) {
				take := func(b *Buffer) *lease {
					l, err := b.lease(t.Context(), c.nodes.primary(), 1)
					must(t, err)
					return l
				}
				running, results := take(piece), make(chan error, 2)
				for _, failed := range []*lease{take(piece), take(piece)} {
					go func() { results <- failed.revoke() }()
				}
				synctest.Wait()
				if len(results) > 0 || lastingMR(b) != key {
					t.Error("the revocation did not wait")
				}
				for _, late := range []*lease{take(piece), take(b)} {
					if late.mr == key {
						t.Error("a later request got the key")
					}
					late.release()
				}
				if want != nil {
					injectFault(t, "nounpin any 16 -1")
				}
				running.release()
				for range 2 {
					if err := <-results; !errors.Is(err, want) || lastingMR(b) != nil {
						t.Errorf("got %v and the key %v", err, lastingMR(b))
					}
				}
			})
		})
	}
}
