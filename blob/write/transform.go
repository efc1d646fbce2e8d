package write

import "slices"

// Transform turns a body into the longer bytes that are stored for it, in place in each slab.
type Transform interface {
	StoredLength() int64
	// Plan prepares the stored bytes from offset off, a multiple of shard.BlockSize. It returns the
	// pieces of stored that the body's next bytes must be read into. apply then turns them into the
	// stored bytes, and passes them to sum in order. It may overwrite scratch, and may run at the
	// same time as Plan and as the apply of other plans.
	Plan(off int64, stored [][]byte, scratch []byte) (body [][]byte, apply func(sum func([]byte)))
}

// fill reads the slab's body bytes. With a Transform, they are not yet those that are stored.
func (u *upload) fill(s *slab) error {
	if u.req.Transform == nil {
		return u.in.fill(s.buf, s.pieces())
	}
	var scratch []byte
	if s.g.M > 0 {
		scratch = s.region(int(s.g.K)) // the parity is not computed yet
	}
	size := s.body
	if s.hasLanes {
		size = laneBytes
	}
	share := len(scratch) / int((s.body+size-1)/size)
	for at := int64(0); at < s.body; at, scratch = at+size, scratch[share:] {
		stored := slices.Collect(s.piecesOf(s.bodyOff+at, min(size, s.body-at)))
		body, apply := u.req.Transform.Plan(s.bodyOff+at, stored, scratch[:share:share])
		s.input, s.transforms = append(s.input, body...), append(s.transforms, apply)
	}
	return u.in.fill(s.buf, slices.Values(s.input))
}

// transform applies the Transform, if there is one. That overwrites the body's bytes, so they are
// hashed first.
func (u *upload) transform(s *slab) {
	if u.req.Transform == nil {
		return
	}
	digest(u.digests, slices.Values(s.input), s.body)
	apply := func(lane int, runs *crcRuns) {
		off := int64(lane) * laneBytes // only the order matters
		s.transforms[lane](func(p []byte) {
			runs.add(off, p)
			off += int64(len(p))
		})
	}
	if s.hasLanes {
		runLanes(len(s.transforms), u.sum, apply)
	} else {
		apply(0, &crcRuns{sum: u.sum, inOrder: true})
	}
}
