package write_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/shard/shardtest"
)

// No hint names the silent node, and the engine has not noticed it before.
func TestARequestWaitsForASilentNodeOnlyBriefly(t *testing.T) {
	for _, c := range []struct {
		profile     erasure.Profile
		spare, size int
	}{
		{erasure.Profile{K: 2, M: 2}, 0, 90 << 10},
		{erasure.Profile{K: 2, M: 2}, 0, 12 << 20},
		{erasure.Profile{K: 2, M: 1}, 2, 90 << 10}, // needs every drive of its placement group
	} {
		blobtest.InBubble(t, fmt.Sprint(c), func(t *testing.T) {
			h := blobtest.New(t, c.profile, c.spare, blobtest.DefaultTimeouts)
			body := blobtest.RandomBody(1, c.size)
			h.Put("before", body)
			silent := h.Mem(h.Blob("before"), 0)
			silent.SetFault(shardtest.Hang())
			briefly := func(what string, f func()) {
				<-time.After(time.Minute) // the engine forgets the silence
				began := time.Now()
				f()
				if time.Since(began) > h.Writer.Laggard {
					t.Errorf("%s took %s", what, time.Since(began))
				}
			}
			briefly("a read", func() { h.Expect("before", body) })
			for created := silent.Calls(shardtest.OpCreate); silent.Calls(shardtest.OpCreate) == created; {
				briefly("a put", func() { h.Put("after", body) })
			}
			h.Expect("after", body)
		})
	}
}

func TestAPutWithNoOtherPlaceWaitsForItsSlowDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0, blobtest.DefaultTimeouts)
		h.Nodes.Node(2).SetFault(shardtest.Delay(5*time.Second, shardtest.OpCommit))
		h.Put("key", blobtest.RandomBody(1, 90<<10))
	})
}

func TestAPutStaysOnDrivesThatAreAllSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const shards, spare = 3, 5
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, spare, blobtest.DefaultTimeouts)
		for node := range ident.Node(shards + spare) {
			h.Nodes.Node(node + 1).SetFault(shardtest.Delay(h.Writer.Laggard+time.Duration(node)*10*time.Millisecond, shardtest.OpCommit))
		}
		h.Put("key", blobtest.RandomBody(1, 90<<10))
		created := 0
		for node := range ident.Node(shards + spare) {
			created += h.Nodes.Node(node + 1).Calls(shardtest.OpCreate)
		}
		if created != shards {
			t.Errorf("%d shards were written, want %d", created, shards)
		}
	})
}

func TestRequestsSucceedWhileTheHintCallsEveryNodeDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 1, blobtest.DefaultTimeouts)
		for node := range ident.Node(5) {
			h.Dead.Store(node+1, true)
		}
		h.Nodes.SetFault(shardtest.Delay(50 * time.Millisecond))
		for _, size := range []int{90 << 10, 12 << 20} {
			body := blobtest.RandomBody(1, size)
			h.Put("key", body)
			h.Expect("key", body)
		}
	})
}
