package repair

import (
	"context"
	"fmt"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/shard"
)

// deleteSpy reports the size of each Delete call.
type deleteSpy struct {
	shard.Dialer
	called func(refs int)
}

type spiedEndpoint struct {
	shard.Endpoint
	called func(refs int)
}

func (d deleteSpy) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := d.Dialer.Endpoint(node, length)
	return spiedEndpoint{ep, d.called}, transport
}

func (e spiedEndpoint) Delete(ctx context.Context, refs []shard.Ref) []error {
	e.called(len(refs))
	return e.Endpoint.Delete(ctx, refs)
}

func TestEachGroupDeletesOnlyItsShareAtOnce(t *testing.T) {
	const groups, blobs = 16, minDeleteCall + 10
	spy := func(d shard.Dialer) shard.Dialer {
		return deleteSpy{d, func(refs int) {
			if refs > minDeleteCall {
				t.Errorf("%d groups may each delete %d shards at once", groups, refs)
			}
		}}
	}
	inBubble(t, options{dialer: spy}, func(h *harness) {
		h.pages.useFull()
		h.putMany(blobs, 4<<10)
		for i := range blobs {
			h.delete(fmt.Sprint("key", i))
		}
		h.source.Edit(func(v *cluster.View) {
			v.Groups = map[ident.Group]*cluster.Group{}
			for g := range ident.Group(groups + 1) {
				v.Groups[g] = &cluster.Group{ID: g}
			}
		})
		h.run()
		pass(20 * time.Minute)
		if h.nodes.Shards() != 0 {
			t.Errorf("%d shards are left", h.nodes.Shards())
		}
	})
}
