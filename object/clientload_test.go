package object_test

import (
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/shard/shardtest"
)

func TestWaitingForDrivesIsClientLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		go h.Drives.Load.Run(t.Context(), 1, h.Source.View, func(ident.Node, wire.Method, []byte) bool { return true })
		entries, bodies := h.PutMany(4, 20<<10)
		small, large := make([]byte, 20<<10), make([]byte, 9<<20)
		h.Put("key", small)
		const delay = 240 * time.Millisecond // four end within each second, whichever way a tie goes
		for node := range ident.Node(4) {
			h.Nodes.Node(node + 1).SetFault(shardtest.Delay(delay, shardtest.OpRead, shardtest.OpAppend))
		}
		for name, request := range map[string]func(){
			"small PUT": func() { h.Put("key", small) },
			"large PUT": func() { h.Put("large", large) },
			"GET":       func() { h.Expect("key", small) },
			"batch":     func() { h.ExpectBatch(entries, bodies) },
		} {
			for range 10 {
				request()
			}
			if load := h.Drives.Load.Load(); load < 0.1 {
				t.Errorf("%s: the load is %v", name, load)
			}
			open := h.Open("key")
			time.Sleep(3 * time.Second)
			if load := h.Drives.Load.Load(); load != 0 {
				t.Errorf("after %s: the load is %v while a request is only open", name, load)
			}
			open.Close()
		}
	})
}
