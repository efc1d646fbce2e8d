package write_test

import (
	"context"
	"testing"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

func TestShardsThatWaitedTooLongForAClientAreItsFault(t *testing.T) {
	for pause, want := range map[time.Duration]bool{tcp.DefaultStreamIdle: true, tcp.DefaultStreamIdle - time.Second: false} {
		blobtest.InBubble(t, pause.String(), func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.DefaultTimeouts)
			began := time.Now()
			for node := range ident.Node(4) {
				h.Nodes.Node(node + 1).SetFault(func(context.Context, shardtest.Call) error {
					if time.Since(began) < pause {
						return nil
					}
					return oerr.Errorf("test", oerr.Unavailable, "the connection was closed")
				})
			}
			client := &uploader{burst: slab22 + headBytes, step: 2 * slab22, pause: pause}
			_, err := h.Engine.Put(t.Context(), client.send(h.Request("key", blobtest.RandomBody(1, 3*slab22))))
			if !oerr.Is(err, oerr.Unavailable) || oerr.IsByClient(err) != want {
				t.Errorf("%v, by the client: %t", err, oerr.IsByClient(err))
			}
		})
	}
}
