package write

import (
	"cmp"
	"runtime"
	"slices"

	"objstore/internal/base/hash/crcmath"
	"objstore/internal/base/parallel"
)

// One core encrypts or encodes a few GB/s, and a 400 Gb/s port delivers 50. So a large slab that
// arrives by RDMA is cut into lanes, which several cores work on at once. Other slabs are one lane.
// An HTTP body needs no more, because one connection delivers too little to keep several cores busy.
//
// Invariant: lanes share no memory, and neither the stored bytes nor the digests depend on them.
const (
	laneBytes = 1 << 20 // of the body, roughly: enough to be worth waking a core
	minLanes  = 2
)

// hasLanes reports whether the upload's slabs are cut into lanes.
func (u *upload) hasLanes() bool {
	return u.req.Origin == FromAdapter && !u.narrow && u.g.BodyLen >= minLanes*laneBytes
}

// runLanes calls work for n lanes, and then adds the body bytes that they have seen to sum.
func runLanes(n int, sum *crcmath.Hash, work func(lane int, runs *crcRuns)) {
	lanes := make([]crcRuns, n)
	parallel.For(n, runtime.GOMAXPROCS(0), func(i int) {
		lanes[i].sum = sum
		work(i, &lanes[i])
	})
	all := crcRuns{sum: sum}
	for _, lane := range lanes {
		all.runs = append(all.runs, lane.runs...)
	}
	all.combine()
}

// crcRuns computes a body's CRC from bytes that are not seen in order.
type crcRuns struct {
	sum     *crcmath.Hash // nil: there is nothing to do
	inOrder bool          // the bytes do come in order, and go straight to sum
	runs    []crcRun
}

// crcRun is the CRC of n adjacent bytes.
type crcRun struct {
	off, n int64
	crc    uint64
}

// add takes the bytes at offset off.
func (c *crcRuns) add(off int64, p []byte) {
	switch {
	case c.sum == nil || len(p) == 0:
	case c.inOrder:
		_, _ = c.sum.Write(p) // A hash never fails.
	default:
		i := slices.IndexFunc(c.runs, func(r crcRun) bool { return r.off+r.n == off })
		if i < 0 {
			i, c.runs = len(c.runs), append(c.runs, crcRun{off: off})
		}
		r := &c.runs[i]
		r.n, r.crc = r.n+int64(len(p)), c.sum.Update(r.crc, p)
	}
}

// combine adds the runs to sum, in the order of their offsets.
func (c *crcRuns) combine() {
	slices.SortFunc(c.runs, func(a, b crcRun) int { return cmp.Compare(a.off, b.off) })
	for _, r := range c.runs {
		c.sum.Combine(r.crc, r.n)
	}
}
