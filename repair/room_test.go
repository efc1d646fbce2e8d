package repair

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/erasure"
	"objstore/shard/shardtest"
)

//test:race-soak
func TestRebuildsKeepToTheRegisteredPartOfTheirPool(t *testing.T) {
	const region = 8 << 20
	for _, k := range []uint8{2, 4} {
		t.Run(fmt.Sprintf("k %d", k), func(t *testing.T) {
			mem, err := unix.Mmap(-1, 0, region, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Munmap(mem)
			inBubble(t, options{profile: erasure.Profile{K: k, M: 2}, region: mem}, func(h *harness) {
				for i := range 12 {
					name := fmt.Sprint("key", i)
					h.put(name, 3<<20*int(k))
					b := h.blob(name)
					h.mem(b, 0).Drop(h.ref(b, 0))
					h.report(name, 0)
				}
				var most, reads atomic.Int64
				h.nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
					if c.Op == shardtest.OpRead {
						reads.Add(1)
						for n, m := h.pool.Outside(), most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
						}
					}
					return shardtest.Delay(50*time.Millisecond, shardtest.OpRead, shardtest.OpAppend)(ctx, c)
				})
				h.run()
				h.within(time.Minute, "all are repaired", h.repaired)
				if most.Load() != 0 || reads.Load() == 0 {
					t.Errorf("%d bytes of the buffers were outside, in %d reads", most.Load(), reads.Load())
				}
			})
		})
	}
}
