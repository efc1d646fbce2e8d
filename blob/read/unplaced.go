package read

import (
	"context"
	"slices"
	"sort"
	"sync"

	"objstore/internal/base/retry"
)

// maxUnplaced is the length of the queue at which a read plans no further. Only the run that is
// being planned and the placements under way can add to that.
const maxUnplaced = 8 * maxAhead

// unplaced queues the extents that the gateway has to send itself. They are sorted and merged, so
// that the cells of several failed placements become whole windows again.
type unplaced struct {
	added chan struct{} // signals a push; closed after the last
	taken chan struct{} // signals a pop
	mu    struct {
		sync.Mutex
		extents []Extent // by At
	}
}

func newUnplaced() *unplaced {
	return &unplaced{added: make(chan struct{}, 1), taken: make(chan struct{}, 1)}
}

// continues reports whether x follows before without a gap, in the blob and in the response.
func (x Extent) continues(before Extent) bool {
	return x.Source == before.Source && x.hot == before.hot &&
		x.Off == before.Off+before.N && x.At == before.At+before.N
}

// push adds an extent. It never waits.
func (q *unplaced) push(x Extent) {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := q.mu.extents
	from := sort.Search(len(all), func(i int) bool { return all[i].At > x.At })
	to := from
	if to < len(all) && all[to].continues(x) {
		x.N += all[to].N
		to++
	}
	if from > 0 && x.continues(all[from-1]) {
		from--
		x.Off = all[from].Off
		x.At = all[from].At
		x.N = all[from].N + x.N
	}
	q.mu.extents = slices.Replace(all, from, to, x)
	retry.Signal(q.added)
}

// pop is an Extents. It never waits, because its caller holds windows.
func (q *unplaced) pop(context.Context) (x Extent, _ error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.mu.extents) > 0 {
		x, q.mu.extents = q.mu.extents[0], q.mu.extents[1:]
		retry.Signal(q.taken)
	}
	return x, nil
}

func (q *unplaced) full() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.mu.extents) >= maxUnplaced
}

// awaitRoom waits until the queue is not full or ctx has ended.
func (q *unplaced) awaitRoom(ctx context.Context) {
	for q.full() && ctx.Err() == nil {
		select {
		case <-q.taken:
		case <-ctx.Done():
		}
	}
}
