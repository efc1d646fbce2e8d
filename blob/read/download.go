package read

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"objstore/blob"
	"objstore/internal/oerr"
	"objstore/shard"
)

// PacedWriter is a writer that does not block a download while its client takes nothing.
type PacedWriter interface {
	io.Writer
	// Offer writes a prefix of p, and returns its length. It returns a short count without an
	// error if the client has not made room by the deadline. It does not keep p. After Wait, it
	// takes the first 64 KiB without waiting, in however many calls they come.
	Offer(p []byte, deadline time.Time) (int, error)
	// Wait returns when the connection has taken everything that Offer accepted, and at once if
	// it already has. The download holds no buffer meanwhile.
	Wait(ctx context.Context) error
}

// ErrStalled says that the client did not take a window in time. The download holds no memory now.
// Its owner continues it with the byte after the last one that was sent.
var ErrStalled = errors.New("the client is not reading")

// Download sends the bytes of blobs to one client, window by window.
//
// A client may pause for a minute, or read a few KiB per second. If its windows waited for it, a
// few dozen such clients would hold all memory. So each window is offered for a limited time, and
// what the client has not taken by then is dropped and read again later. The next window is then
// one block, and doubles while the client keeps up, as in TCP's slow start.
//
// Invariant: a download to a PacedWriter holds a window for at most Config.WindowTime after it is
// due, and waits for its client or for memory only while it holds none. Another writer keeps its
// window for as long as it blocks.
type Download struct {
	// Filter, if set, gets each window's bytes instead of the client, and calls Send itself or uses an
	// Outbox. It must not change them.
	Filter func(ctx context.Context, pieces [][]byte, n int64) error

	r        *Reader
	w        io.Writer
	paced    PacedWriter        // w, or nil
	dma      shard.GatherWriter // w, or nil
	placer   shard.Placer       // w, if each extent goes to its own position
	outbox   *Outbox            // of the Filter, or nil
	sent     int64
	limit    int64         // of the next window
	waited   time.Duration // for the client, since the last window
	deadline time.Time     // of the window that is being offered

	// The rest of the present stream, in order.
	ahead []*claim
	todo  []Extent
	more  Extents
	added <-chan struct{} // signals that more has further extents; usually nil
	err   error           // of more
}

// NewDownload returns a download to a client. It holds nothing between calls, and needs no closing.
func (r *Reader) NewDownload(to Client) *Download {
	return &Download{r: r, w: to.Writer, paced: to.Paced, dma: to.DMA, limit: MaxWindow}
}

// Sent returns how many bytes the client has been given.
func (d *Download) Sent() int64 { return d.sent }

// Stream sends the extents in order. An error of extents is returned after the bytes before it.
func (d *Download) Stream(ctx context.Context, extents Extents) error {
	d.todo = d.todo[:0]
	d.more = extents
	d.err = nil
	defer d.dropAhead()
	for d.peek(ctx) || len(d.ahead) > 0 {
		first, err := d.next(ctx)
		if err != nil {
			return err
		}
		batch := d.gather(first)
		d.readAhead(ctx)
		err = d.sendClaims(ctx, batch)
		for _, c := range batch {
			switch {
			case err == nil && c.joined:
				d.r.cache.hits.Add(c.N)
			case oerr.IsCorrupt(err): // the filter has found damage, which must not outlast a repair
				c.w.forget()
			case err != nil && d.dma != nil: // the adapter may keep the buffer, so it stays admitted
				c.w.forget()
			}
			c.release()
		}
		if err != nil {
			return err
		}
	}
	return d.err
}

// next returns the next window, ready to be sent. If another reader's fetch fails, the readers
// that joined it share one more.
func (d *Download) next(ctx context.Context) (*claim, error) {
	for again := true; ; again = false {
		c, err := d.begin(ctx)
		if err != nil {
			return nil, err
		}
		if !d.await(ctx, c) {
			c.release()
			return nil, blob.Ended(ctx, "blob.read")
		}
		if c.w.ready() {
			return c, nil
		}
		d.dropAhead()
		d.unclaim(c)
		if !c.joined || !again {
			return d.retry(ctx, c)
		}
	}
}

// await waits until a claim's fetch has ended, and reads ahead the extents that turn up meanwhile.
// It reports false if ctx ends first.
func (d *Download) await(ctx context.Context, c *claim) bool {
	for {
		select {
		case <-c.w.done:
			return true
		case <-ctx.Done():
			return false
		case _, open := <-d.added:
			d.readAhead(ctx)
			if !open {
				d.added = nil
			}
		}
	}
}

// begin claims the next window: one that was read ahead, another reader's, or a new one.
func (d *Download) begin(ctx context.Context) (*claim, error) {
	if d.added != nil && len(d.ahead) == 0 { // fetch in the background, so that await can listen
		d.readAhead(ctx)
	}
	if len(d.ahead) > 0 {
		return d.takeAhead(), nil
	}
	if err := d.awaitClient(ctx); err != nil {
		return nil, err
	}
	if w := d.r.cache.join(ctx, d.todo[0]); w != nil {
		return d.claim(w, true), nil
	}
	f, err := d.admit(ctx, d.todo[0])
	if err != nil {
		return nil, err
	}
	c := d.claimShared(ctx, f)
	if d.depth() > 0 {
		d.readAhead(ctx)
	}
	if !c.joined {
		c.fill(ctx, f)
	}
	return c, nil
}

// retry fetches the beginning of a failed claim for this download alone. If the download's own
// fetch failed, that counts as the first try.
func (d *Download) retry(ctx context.Context, c *claim) (*claim, error) {
	f, err := d.r.withNewestMap(ctx, func() (*fetch, error) {
		if f := c.failed; f != nil {
			c.failed = nil
			return f, c.err
		}
		f, err := d.admit(ctx, c.Extent)
		if err != nil {
			return nil, err
		}
		return f, f.fill(ctx)
	})
	if err != nil {
		return nil, err
	}
	return d.claim(newLoaded(f.win).complete(f), false), nil
}

// admit plans the largest window that there is memory for, or waits for that of a small one. A
// window takes only a part of the free memory. Otherwise a few downloads would get large windows,
// and all others small ones, which need many more shard reads. Read-ahead needs no such rule: it
// stops when memory is scarce.
func (d *Download) admit(ctx context.Context, x Extent) (f *fetch, err error) {
	bulk := d.r.Windows.Bulk
	share := floorPowerOfTwo(max((bulk.Largest()-bulk.Used())/windowParts, blob.SlabBytes))
	f, buf, err := shrinkToFit(ctx, d, min(d.windowSize(x), share), func(size int64) (*fetch, int, error) {
		f := d.r.newFetch(x.Source, windowAt(x, size))
		return f, f.bufferSize(), nil
	})
	f.main = buf
	return f, err
}

// shrinkToFit halves size until the buffer that plan asks for is free, or is small enough to wait
// for. Once a response has begun, failing costs the client more than waiting.
func shrinkToFit[T any](ctx context.Context, d *Download, size int64,
	plan func(int64) (T, int, error)) (T, *blob.Buffer, error) {
	for ; ; size /= 2 {
		p, n, err := plan(size)
		if err != nil {
			return p, nil, err
		}
		if size <= queuedWindow {
			buf, err := d.r.Windows.Get(ctx, n, d.r.AdmitTimeout<<min(d.sent, 2))
			return p, buf, err
		}
		if buf := d.r.Windows.TryGet(ctx, n); buf != nil {
			return p, buf, nil
		}
		size = min(size, 2*floorPowerOfTwo(max(int64(n), queuedWindow))) // skips equal plans
	}
}

func (d *Download) windowSize(x Extent) int64 {
	return min(d.limit, d.r.largestWindow(x.Source.g, d.dma != nil))
}

func (d *Download) keepsUp() bool { return d.limit == MaxWindow }

// awaitClient waits until the client can take more. The download must hold no memory.
func (d *Download) awaitClient(ctx context.Context) error {
	if d.paced == nil {
		return blob.Ended(ctx, "blob.read")
	}
	began := time.Now()
	if err := d.paced.Wait(ctx); err != nil {
		return err
	}
	d.waited += time.Since(began)
	return blob.Ended(ctx, "blob.read")
}

// sendClaims sends a batch from gather, by DMA if possible.
func (d *Download) sendClaims(ctx context.Context, batch []*claim) error {
	c := batch[0]
	if d.placer != nil {
		if err := d.placer.At(c.At); err != nil {
			return err
		}
	}
	if !d.reaches(c.w) {
		pieces, n := slices.Clip(c.w.bytes(c.Off, c.N)), c.N
		for _, c := range batch[1:] { // for an outbox
			pieces, n = append(pieces, c.w.bytes(c.Off, c.N)...), n+c.N
		}
		return d.offer(ctx, nil, pieces, n)
	}
	if len(batch) == 1 {
		return d.offer(ctx, c.w.main, c.w.bytes(c.Off, c.N), c.N)
	}
	var spans []shard.Span
	var positions []int64
	for _, c := range batch {
		d.sent += c.N
		at := c.At
		for _, p := range c.w.bytes(c.Off, c.N) {
			spans = append(spans, shard.Span{Buf: c.w.main.Buf, Data: p})
			positions, at = append(positions, at), at+int64(len(p))
		}
	}
	if d.placer != nil {
		return d.placer.WriteSpansAt(spans, positions)
	}
	return d.dma.WriteSpans(spans)
}

// SendBytes sends bytes that are in no blob.
func (d *Download) SendBytes(ctx context.Context, p []byte) error {
	if err := d.awaitClient(ctx); err != nil {
		return err
	}
	return d.offer(ctx, nil, [][]byte{p}, int64(len(p)))
}

// offer sends one window of n bytes, and sizes the next by how quickly the client took it. buf
// holds all pieces, or is nil.
func (d *Download) offer(ctx context.Context, buf *blob.Buffer, pieces [][]byte, n int64) (err error) {
	// A small window is cheap to read again, and its memory is what queued reads wait for.
	timeout := d.r.WindowTime / time.Duration(min(max(blob.SlabBytes/n, 1), 8))
	if d.r.Windows.Small.Waiting() > 0 {
		timeout /= 4
	}
	began := time.Now()
	d.deadline = began.Add(timeout)
	if d.Filter != nil {
		err = d.Filter(ctx, pieces, n)
	} else {
		err = d.Send(buf, pieces)
	}
	if errors.Is(err, ErrStalled) {
		d.limit = minWindow
	} else if d.waited+time.Since(began) < timeout/4 {
		d.limit = min(2*d.limit, MaxWindow)
	}
	d.waited = 0
	return err
}

// Send gives the client pieces of the present window, or what a Filter made of them. buf holds all
// pieces, or is nil.
func (d *Download) Send(buf *blob.Buffer, pieces [][]byte) error {
	if buf != nil && d.dma != nil && d.dma.Reaches(buf.Buf) {
		for _, p := range pieces {
			d.sent += int64(len(p))
		}
		return d.dma.WriteFrom(buf.Buf, pieces)
	}
	for _, p := range pieces {
		if err := d.write(p); err != nil {
			return err
		}
	}
	return nil
}

func (d *Download) write(p []byte) (err error) {
	var n int
	if d.paced == nil {
		_, err = d.w.Write(p)
		n = len(p)
	} else if n, err = d.paced.Offer(p, d.deadline); err == nil && n < len(p) {
		err = ErrStalled
	}
	d.sent += int64(n)
	return err
}

// Borrow returns n bytes for a Filter's output if there is plenty of memory, and otherwise nil. It
// cannot wait, because the download holds a window.
func (d *Download) Borrow(ctx context.Context, n int) *blob.Buffer {
	return d.r.Windows.TryGetSpare(ctx, n)
}
