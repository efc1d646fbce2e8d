package write

import (
	"errors"
	"io"
	"iter"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/shard"
)

const chunkBytes = 32 << 10

type chunk [chunkBytes]byte

// errSlow says that the first slab was given up, and that its bytes are in the inbox again.
var errSlow = errors.New("the body has become slow")

// intake reads a body of known length, either straight into a slab or ahead of one.
//
// A Read that blocks on a client keeps its destination. So bytes that may come slowly are gathered
// in chunks, which are taken as they arrive. Invariant: the chunks hold no more than inbox admits,
// apart from one. Admitting the whole inbox at first means that no upload waits for a chunk.
type intake struct {
	r            io.Reader
	dma          shard.DMA // of r, or nil
	length, left int64     // of the body; left has not been read from r

	pool       *sync.Pool
	chunks     []*chunk
	start, end int // of the gathered bytes, counted from the first chunk
	inbox      fair.Lease

	timeout  time.Duration // for each further inbox of bytes in the first slab; 0 is no limit
	due      int64         // bytes of the body that must have been read by the deadline
	deadline time.Time

	reads   atomic.Int64 // counts the starts and the ends of calls of r, so it is odd during one
	evicted atomic.Bool
}

// Read reads from r, where another goroutine can watch it.
func (in *intake) Read(p []byte) (int, error) {
	got := in.length - in.left
	if in.timeout > 0 && in.left > 0 {
		if now := time.Now(); in.due > 0 && now.After(in.deadline) && in.inbox.TryGrow(got) {
			return 0, errSlow
		} else if got >= in.due {
			in.due, in.deadline = got+in.inbox.Size(), now.Add(in.timeout)
		}
	}
	in.reads.Add(1)
	n, err := in.r.Read(p)
	in.reads.Add(1)
	in.left -= int64(n)
	if err != nil && !errors.Is(err, io.EOF) && in.evicted.Load() {
		err = oerr.Errorf("blob.body", oerr.Busy, "the upload has stalled while others wait for its memory")
	}
	return n, err
}

// readFull fills p from r. With the body's last byte it also reads its end.
func (in *intake) readFull(p []byte) error {
	_, err := io.ReadFull(in, p)
	if err == nil && in.left == 0 {
		return ExpectEOF(in, in.length)
	}
	return ShortBody(err, in.length-in.left, in.length)
}

// gather reads ahead until n bytes are at hand, or all that are left.
func (in *intake) gather(n int64) error {
	for lacking := n - int64(in.end-in.start); lacking > 0 && in.left > 0; {
		if in.end == len(in.chunks)*chunkBytes {
			in.chunks = append(in.chunks, in.pool.Get().(*chunk))
		}
		p := in.chunks[len(in.chunks)-1][in.end%chunkBytes:]
		p = p[:min(int64(len(p)), lacking, in.left)]
		if err := in.readFull(p); err != nil {
			return err
		}
		in.end, lacking = in.end+len(p), lacking-int64(len(p))
	}
	return nil
}

// fill fills pieces of buf with the body's next bytes.
func (in *intake) fill(buf *shard.Buf, pieces iter.Seq[[]byte]) (err error) {
	if in.dma != nil && len(in.chunks) == 0 && in.dma.Reaches(buf) {
		list := slices.Collect(pieces)
		for _, p := range list {
			in.left -= int64(len(p))
		}
		if err := in.dma.ReadInto(buf, list); err != nil || in.left > 0 {
			return err
		}
		return ExpectEOF(in, in.length)
	}
	for p := range pieces {
		if p = p[in.take(p):]; len(p) > 0 {
			if err = in.readFull(p); err != nil {
				break
			}
		}
	}
	in.timeout = 0
	if errors.Is(err, errSlow) { // gather the body again, from the pieces
		r := in.r
		got := in.length - in.left
		filled := net.Buffers(slices.Collect(pieces))
		in.r, in.left = &filled, in.length
		_ = in.gather(got) // they hold that much
		in.r = r
	}
	return err
}

// take moves gathered bytes to p, and returns their number.
func (in *intake) take(p []byte) (n int) {
	for n < len(p) && len(in.chunks) > 0 {
		copied := copy(p[n:], in.chunks[0][in.start:min(in.end, chunkBytes)])
		n, in.start = n+copied, in.start+copied
		if in.start == min(in.end, chunkBytes) {
			in.pool.Put(in.chunks[0])
			in.chunks = slices.Delete(in.chunks, 0, 1)
			in.start = 0
			in.end = max(0, in.end-chunkBytes)
		}
	}
	return n
}

// ShortBody explains the error of io.ReadFull after got bytes of a body. A reader's own error may
// wrap the two that this replaces, and says more.
func ShortBody(err error, got, length int64) error {
	if err != io.EOF && err != io.ErrUnexpectedEOF { //nolint:errorlint // see above
		return err
	}
	return oerr.Errorf("blob.body", oerr.InvalidArgument, "body ended after %d bytes, expected %d: %w", got, length, io.ErrUnexpectedEOF)
}

// ExpectEOF reads the end of a body. A reader that verifies something at its end does so now.
func ExpectEOF(r io.Reader, length int64) error {
	const tries = 100 // of reads that return nothing, as in package bufio
	var b [1]byte
	for range tries {
		switch n, err := r.Read(b[:]); {
		case n > 0:
			return oerr.Errorf("blob.body", oerr.InvalidArgument, "body goes on after the %d bytes it was to have", length)
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
	return io.ErrNoProgress
}
