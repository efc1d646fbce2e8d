package write_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard"
)

// reader is a node that may still read what it was offered long after the writer has returned, failed or been cancelled, as
// over RDMA: it keeps every buffer that is appended to one node, and never gives an answer.
type reader struct {
	shard.Dialer
	node ident.Node
	fail []ident.Node  // their appends fail, once a buffer is held
	held chan struct{} // closed by the first append to node
	once sync.Once     // guards the close of held
	mu   struct {
		sync.Mutex
		bufs []*shard.Buf
		data [][]byte // in bufs
		was  [][]byte // copies of data
	}
}

func (r *reader) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := r.Dialer.Endpoint(node, length)
	if node == r.node {
		ep = readingEndpoint{ep, r}
	}
	if slices.Contains(r.fail, node) {
		ep = brokenEndpoint{ep, r}
	}
	return ep, transport
}

type brokenEndpoint struct {
	shard.Endpoint
	r *reader
}

func (e brokenEndpoint) Create(context.Context, shard.Spec) (shard.Writer, error) {
	return brokenWriter{r: e.r}, nil
}

type brokenWriter struct {
	readingWriter // for Commit and Abort alone
	r             *reader
}

func (w brokenWriter) Append(ctx context.Context, _ *shard.Buf, _ []byte, _ []uint32) error {
	select {
	case <-w.r.held:
		return oerr.E("test.append", oerr.Unavailable, errors.New("the node is down"))
	case <-ctx.Done():
		return oerr.E("test.append", oerr.KindOf(ctx.Err()), ctx.Err())
	}
}

func (w brokenWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func (brokenWriter) Pause(context.Context) error { return nil }

type readingEndpoint struct {
	shard.Endpoint
	r *reader
}

func (e readingEndpoint) Create(context.Context, shard.Spec) (shard.Writer, error) {
	return readingWriter{e.r}, nil
}

type readingWriter struct{ r *reader }

func (w readingWriter) Append(ctx context.Context, buf *shard.Buf, data []byte, _ []uint32) error {
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	buf.Retain()
	w.r.mu.bufs, w.r.mu.data, w.r.mu.was = append(w.r.mu.bufs, buf), append(w.r.mu.data, data), append(w.r.mu.was, bytes.Clone(data))
	w.r.once.Do(func() { close(w.r.held) })
	return ctx.Err()
}

func (w readingWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func (readingWriter) Pause(context.Context) error { return nil }

func (readingWriter) Commit(ctx context.Context) (shard.Ack, error) {
	<-ctx.Done()
	return shard.Ack{}, oerr.E("test.commit", oerr.KindOf(ctx.Err()), ctx.Err())
}

func (readingWriter) Abort(error) {}

// weight is what the buffers that the reader holds take of the memory for puts, in bytes.
func (r *reader) weight() (n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.mu.bufs {
		n += int64(shard.BufSize(len(b.B)))
	}
	return n
}

func (r *reader) same(t *testing.T) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.mu.data {
		if !bytes.Equal(r.mu.data[i], r.mu.was[i]) {
			t.Errorf("what a node may still read was overwritten (append %d of %d bytes)", i, len(r.mu.was[i]))
		}
	}
}

func (r *reader) letGo() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.mu.bufs {
		b.Release()
	}
	r.mu.bufs, r.mu.data, r.mu.was = nil, nil, nil
}

func TestMemoryThatANodeMayStillReadIsNeitherReusedNorAdmittedAgain(t *testing.T) {
	others := 12
	if testing.Short() {
		others = 3
	}
	for name, c := range map[string]struct {
		size int
		fail bool // the put fails as well: two more nodes fail
	}{"one slab": {blobtest.OneSlab, false}, "many slabs": {blobtest.ManySlabs, false}, "one slab, the put fails": {blobtest.OneSlab, true}, "many slabs, the put fails": {blobtest.ManySlabs, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts)
				r := &reader{Dialer: h.Drives.Dialer, node: 4, held: make(chan struct{})}
				if c.fail {
					r.fail = []ident.Node{1, 2}
				}
				h.Dial(r)
				t.Cleanup(r.letGo) // before the harness looks whether all is back
				admitted := func() int64 { return h.Writer.Slabs.Bulk.Used() + h.Writer.Slabs.Small.Used() }
				if _, err := h.Engine.Put(t.Context(), h.Request("key", blobtest.RandomBody(1, c.size))); (err != nil) != c.fail {
					t.Fatalf("the put: %v", err)
				}
				<-time.After(time.Hour) // of fake time: every writer and everything in the background has ended
				h.Eventually("all but the held memory is back", func() bool { return h.Nodes.Writers() == 0 && h.Pool.InUse() == r.weight() })
				if r.weight() == 0 {
					t.Fatal("no buffer is held")
				}
				if got := admitted(); got < r.weight() {
					t.Errorf("%d bytes are held, and %d count as taken: more puts are admitted than there is memory for", r.weight(), got)
				}
				r.node, r.fail = 0, nil // the others are as they should be
				for i := range others {
					h.Put("other", blobtest.RandomBody(uint64(2+i), c.size))
				}
				r.same(t)
				r.letGo()
				h.Eventually("nothing counts as taken", func() bool { return admitted() == 0 && h.Pool.InUse() == 0 })
			})
		})
	}
}

func TestAPutWhoseOwnMemoryIsHeldGoesOnWhenThereIsSome(t *testing.T) {
	for name, others := range map[string]bool{"its own": false, "what others give back": true} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts, func(c *object.Config) { c.WriteIdle = time.Minute })
			r := &reader{Dialer: h.Drives.Dialer, node: 4, held: make(chan struct{})}
			h.Dial(r)
			t.Cleanup(r.letGo)
			bulk := h.Writer.Slabs.Bulk
			release := blobtest.Occupy(bulk, bulk.Capacity()-slab22*3/2) // one slab of this put fits, and no other
			const held = 3 * time.Second
			ended := make(chan struct{})
			var wg sync.WaitGroup
			wg.Go(func() {
				free := func() { r.same(t); r.letGo() }
				if others {
					free = release
				}
				for wait := held; ; wait = time.Millisecond {
					select {
					case <-time.After(wait):
					case <-ended:
						return
					}
					if free(); others {
						return
					}
				}
			})
			began := time.Now()
			h.Put("key", blobtest.RandomBody(1, blobtest.ManySlabs))
			if took := time.Since(began); took < held || took > 2*held {
				t.Errorf("the put took %s, expected little more than %s: its second slab needs memory while a node can still read the first", took, held)
			}
			close(ended)
			wg.Wait()
			if !others {
				release()
			}
			r.same(t)
		})
	}
}
