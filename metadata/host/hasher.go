package host

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	hashRowCost   = 64        // bytes that a row counts beyond its key and value; part of the range check's format
	hashPaceBytes = 256 << 10 // hashed between two pauses
)

// hashJob is a range of rows to hash, as of the check entry at index.
type hashJob struct {
	r     *replica
	index uint64
	from  []byte
	limit uint64 // the range ends with the row that reaches this many bytes; 0: no limit
	rows  *rowScan

	codeOnly bool // the entry is an entryCodeCheck
}

// hashResult is the outcome of a hashJob.
type hashResult struct {
	hashAt
	from []byte
	next []byte // where the following range begins; nil if this one reached the end

	codeOnly bool // as in the job
}

// run hashes the range and closes the scan. pace, if not nil, is told of the bytes read and may pause or end the job.
func (j *hashJob) run(pace func(bytes uint64) error) (res hashResult, err error) {
	defer func() { err = errors.Join(err, j.rows.close()) }()
	res = hashResult{hashAt: hashAt{index: j.index}, from: j.from, codeOnly: j.codeOnly}
	h := xxhash.New()
	var n [8]byte
	var total, paced uint64
	for res.next == nil && j.rows.next() {
		value := j.rows.value
		if j.codeOnly { // The text's length must not decide where the range ends, either.
			value = j.r.sm.WithoutText(j.rows.key, value)
		}
		hashRow(h, &n, j.rows.key, value)
		total += uint64(len(j.rows.key)+len(value)) + hashRowCost
		if j.limit > 0 && total >= j.limit {
			// Not the next row's key: a stray row between the two on another replica would be in neither range.
			res.next = append(slices.Clone(j.rows.key), 0)
		}
		if pace != nil && total-paced >= hashPaceBytes {
			if err := pace(total - paced); err != nil {
				return res, err
			}
			paced = total
		}
	}
	res.hash = h.Sum64()
	return res, j.rows.err
}

// hashQueue holds the jobs that wait for the hasher: at most one for each replica.
type hashQueue struct {
	ready chan struct{} // has room for one
	mu    struct {
		sync.Mutex
		jobs []*hashJob
	}
}

// push adds a job. It takes the place of a waiting job of the same replica.
func (q *hashQueue) push(j *hashJob) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.IndexFunc(q.mu.jobs, func(old *hashJob) bool { return old.r == j.r }); i >= 0 {
		_ = q.mu.jobs[i].rows.close() // nothing was read
		q.mu.jobs[i] = j
		return
	}
	q.mu.jobs = append(q.mu.jobs, j)
	retry.Signal(q.ready)
}

// pop returns the oldest job, or nil.
func (q *hashQueue) pop() *hashJob {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.mu.jobs) == 0 {
		return nil
	}
	j := q.mu.jobs[0]
	q.mu.jobs = slices.Delete(q.mu.jobs, 0, 1)
	return j
}

// runHasher runs one job at a time, so Limits.HashBytesPerSecond holds for the whole drive.
func (h *Host) runHasher() {
	for h.ctx.Err() == nil {
		if j := h.hashes.pop(); j != nil {
			h.hash(j)
			continue
		}
		select {
		case <-h.ctx.Done():
		case <-h.hashes.ready:
		}
	}
}

func (h *Host) hash(j *hashJob) {
	res, err := j.run(func(bytes uint64) error {
		pause := time.Duration(float64(bytes) / float64(h.cfg.Limits.HashBytesPerSecond) * float64(time.Second))
		if within(pause, h.ctx.Done()) || j.r.shared.stopped.Load() != nil {
			return context.Canceled
		}
		return nil
	})
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, errRowsReplaced) && !oerr.Exhausted(err) {
		h.fail(err)
	}
	j.r.shared.hashed.Store(j.index)
	if err == nil && h.in.control(func() { h.core.hashComputed(j.r, res) }) == nil {
		retry.Signal(h.wake)
	}
}
