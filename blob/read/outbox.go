package read

import (
	"cmp"
	"context"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"objstore/blob"
	"objstore/shard"
)

const (
	// OutputBytes is the largest buffer for a Filter's output. Less costs more wake-ups, and more
	// does not stay in a core's cache.
	OutputBytes = 1 << 20
	// minOutputs is how many buffers an outbox may hold even if half of the memory is in use.
	minOutputs = 4
)

// Outbox fills a Filter's buffers on several cores, and sends them to an RDMA client meanwhile.
//
// One core decrypts about 5 GB/s, and a 400 Gb/s port needs 48 MiB in flight to send 50. An outbox
// therefore has room for two such transfers: one is being sent while the other is filled.
//
// Invariant: buffers are sent in order, each only after it was filled without an error, and none
// after an error. The outbox empties without its download's help and takes only free memory, so the
// download may wait for a window while it holds buffers here.
//
// The download's goroutine calls the methods. While buffers are queued, nothing else may write to
// the client.
type Outbox struct {
	d       *Download
	w       shard.GatherWriter
	filling errgroup.Group
	queue   chan *output // to the sending goroutine; never full
	results chan error   // one for each output, after its release; never full
	open    int          // outputs whose results have not been taken
	err     error        // the first of the results
}

// output is one buffer of an Outbox.
type output struct {
	buf    *blob.Buffer
	n      int
	filled chan error // receives one value
}

// OpenOutbox returns an outbox for n bytes, which CloseOutbox must end. It returns nil if that is
// not worth the goroutines: for few bytes, or for a connection, whose socket already buffers.
func (d *Download) OpenOutbox(n int64) *Outbox {
	if n <= 2*OutputBytes || d.depth() == 0 {
		return nil
	}
	bytes := min(2*d.depth(), d.r.Windows.Bulk.Capacity()/aheadShare)
	limit := max(bytes/OutputBytes, minOutputs)
	d.outbox = &Outbox{d: d, w: d.dma, queue: make(chan *output, limit), results: make(chan error, limit)}
	d.outbox.filling.SetLimit(runtime.GOMAXPROCS(0))
	go d.outbox.run()
	return d.outbox
}

// CloseOutbox waits until the outbox, if there is one, is empty. It returns its first error.
func (d *Download) CloseOutbox() error {
	o := d.outbox
	if o == nil {
		return nil
	}
	d.outbox = nil
	close(o.queue)
	for o.open > 0 {
		o.awaitOldest()
	}
	return o.err
}

// Borrow returns a buffer of n bytes for Queue. It waits only for this outbox's earlier buffers. If
// there is no memory, it returns nil when they are all sent, and the caller may use Download.Send.
func (o *Outbox) Borrow(ctx context.Context, n int) (*blob.Buffer, error) {
	for len(o.results) > 0 {
		o.awaitOldest()
	}
	for bulk := o.d.r.Windows.Bulk; o.err == nil; o.awaitOldest() {
		if o.open < minOutputs || (o.open < cap(o.queue) && bulk.Used() < bulk.Capacity()/2) {
			if buf := o.d.Borrow(ctx, n); buf != nil || o.open == 0 {
				return buf, nil
			}
		}
	}
	return nil, o.err
}

// Queue takes over the buffer that Borrow last returned. It calls fill in the background, and then
// sends the first n bytes.
func (o *Outbox) Queue(buf *blob.Buffer, n int, fill func() error) {
	out := &output{buf, n, make(chan error, 1)}
	o.filling.Go(func() error {
		err := fill()
		out.filled <- err
		return err
	})
	o.open++
	o.d.sent += int64(n)
	o.queue <- out
}

// AwaitFills waits until no fill is running, and returns the first error of one. A Filter must call
// it before it returns, because its windows are then released.
func (o *Outbox) AwaitFills() error { return o.filling.Wait() }

// room returns how many bytes can be queued without waiting for the client.
func (o *Outbox) room() int64 { return int64(cap(o.queue)-o.open+len(o.results)) * OutputBytes }

func (o *Outbox) awaitOldest() {
	o.err = cmp.Or(o.err, <-o.results)
	o.open--
}

// run sends whatever is queued as one transfer, until the queue is closed.
func (o *Outbox) run() {
	var err error
	for first := range o.queue {
		batch := []*output{first}
		for range min(len(o.queue), cap(o.queue)/2-1) {
			batch = append(batch, <-o.queue)
		}
		spans := make([]shard.Span, 0, len(batch))
		for _, out := range batch {
			if err = cmp.Or(err, <-out.filled); err == nil {
				spans = append(spans, shard.Span{Buf: out.buf.Buf, Data: out.buf.B[:out.n]})
			}
		}
		err = cmp.Or(o.write(spans), err)
		for _, out := range batch {
			out.buf.Release()
			o.results <- err
		}
	}
}

// write sends spans by DMA, except those that the adapter does not reach.
func (o *Outbox) write(spans []shard.Span) (err error) {
	for len(spans) > 0 && err == nil {
		switch n := slices.IndexFunc(spans, func(s shard.Span) bool { return !o.w.Reaches(s.Buf) }); n {
		case -1:
			return o.w.WriteSpans(spans)
		case 0:
			_, err = o.d.w.Write(spans[0].Data)
			spans = spans[1:]
		default:
			err, spans = o.w.WriteSpans(spans[:n]), spans[n:]
		}
	}
	return err
}
