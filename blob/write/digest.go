package write

import (
	"hash"
	"iter"
	"slices"
	"sync"

	"objstore/internal/base/hash/crcmath"
	"objstore/internal/base/hash/md5batch"
)

// inlineDigest is the most bytes for which a goroutine, or waiting for a batch, is not worth it.
const inlineDigest = 256 << 10

// digest feeds size bytes to all hashes in parallel, and waits for them.
func digest(hashes []hash.Hash, pieces iter.Seq[[]byte], size int64) {
	feed := func(h hash.Hash) {
		// A batched MD5 takes a whole slab in one call, because each call may wait briefly for other uploads.
		if b, ok := h.(*md5batch.Hash); ok && size > inlineDigest {
			b.WriteBuffers(slices.Collect(pieces))
			return
		}
		for p := range pieces {
			h.Write(p)
		}
	}
	var wg sync.WaitGroup
	for i, h := range hashes {
		if i == len(hashes)-1 || size <= inlineDigest {
			feed(h)
		} else {
			wg.Go(func() { feed(h) })
		}
	}
	wg.Wait()
}

// digester hashes the slabs of a body while they are encoded and sent. Each hash has a goroutine.
type digester struct {
	feeds   []chan *slab
	running sync.WaitGroup
}

func startDigests(hashes []hash.Hash) *digester {
	d := &digester{}
	for i := range hashes {
		feed := make(chan *slab, slabsPerUpload) // never full: no more slabs exist
		d.feeds = append(d.feeds, feed)
		d.running.Go(func() {
			for s := range feed {
				digest(hashes[i:i+1], s.pieces(), s.body)
				s.release()
			}
		})
	}
	return d
}

func (d *digester) feed(s *slab) {
	s.refs.Add(int32(len(d.feeds)))
	for _, f := range d.feeds {
		f <- s
	}
}

// finish waits until all hashes have caught up.
func (d *digester) finish() {
	for _, f := range d.feeds {
		close(f)
	}
	d.running.Wait()
}

// storedDigests returns the hashes that are to see the slabs' bytes as they are stored.
func (u *upload) storedDigests() (*crcmath.Hash, []hash.Hash) {
	if u.req.Transform != nil {
		return nil, nil
	}
	return u.sum, u.digests
}
