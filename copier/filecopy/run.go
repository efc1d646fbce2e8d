package filecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"objstore/admin/watch"
	"objstore/client"
	"objstore/copier/exclude"
	"objstore/internal/base/plural"
)

const (
	pieceBytes    = 16 << 20 // of a part; at 8+4 its shards move by RDMA
	rangeBytes    = 8 << 20  // of a read
	piecesPerFile = 16       // in flight
	batchEntries  = 128
	maxRestarts   = 2   // of a copy whose source has changed
	maxUnserved   = 128 // files in a row for which the store stayed unavailable
)

// errChanged makes a copy start again.
var errChanged = errors.New("it changed while it was copied; copy it again when nothing writes to it")

// Options configure Run.
type Options struct {
	Client       client.Config
	Nodes        string // if set, replaces Client.Endpoint once that has answered as objstore; both must be one cluster's
	Recursive    bool
	SkipSymlinks bool
	Exclude      []*exclude.Pattern
	DryRun       io.Writer    // if set, nothing is changed, and it gets a line for each file that would be
	Concurrency  int          // at least 1
	Errors       io.Writer    // gets a line for each file that is not copied, and warnings
	Meter        *watch.Meter // may be nil
}

// run is one copy.
type run struct {
	Options
	Paths
	store   *store
	buffers *buffers
	report  *report
	stream  *stream // nil unless the data goes to one

	excluded *exclude.Matcher // set as soon as the source is known to be a file or a folder

	stop     context.CancelCauseFunc
	slots    *semaphore.Weighted // Concurrency of them
	jobs     sync.WaitGroup
	counting sync.WaitGroup // see countAhead

	rdmaForbidden atomic.Bool
	retention     defaultRetention
}

// Run copies, and returns lines that say what it did. It goes on after a failure that concerns only
// one file. If the error is nil, every file is durable at the destination.
func Run(ctx context.Context, paths Paths, o Options) (summary string, err error) {
	var to *stream
	if paths.toStream() && o.Recursive {
		return "", ErrStream
	} else if paths.toStream() && o.DryRun == nil { // first, so that a pipe's reader sees the end after any failure
		if to, err = openStream(ctx, paths.local); err != nil {
			return "", err
		}
		defer func() { err = cmp.Or(err, to.file.Close()) }()
	}
	s, err := connect(ctx, paths, o)
	if err != nil {
		return "", err
	}
	defer s.close()
	r := &run{Options: o, Paths: paths, store: s, stream: to, report: newReport(o), slots: semaphore.NewWeighted(int64(o.Concurrency))}
	r.buffers = newBuffers(r.allocate, budgetBytes)
	defer r.buffers.close()
	ctx, r.stop = context.WithCancelCause(ctx)
	defer r.stop(nil)

	stopProgress := r.report.showProgress()
	if paths.upload {
		err = r.uploadAll(ctx)
	} else {
		err = r.downloadAll(ctx)
	}
	r.jobs.Wait()
	stopProgress()
	err = cmp.Or(context.Cause(ctx), err)
	r.stop(nil)
	r.counting.Wait()
	for _, p := range o.Exclude {
		if err == nil && !p.Used() { // Every path has met the patterns.
			fmt.Fprintf(o.Errors, "Warning: --exclude %q matched nothing.\n", p)
		}
	}
	if failed := r.report.failed.Load(); err == nil && failed > 0 {
		err = fmt.Errorf("could not copy %s", plural.Count(int(failed), "file"))
	}
	if err != nil && r.report.copied.Load()+r.report.skipped.Load() == 0 {
		return "", err
	}
	if o.DryRun != nil {
		return r.report.planSummary(), err
	}
	return r.report.summary(s.data.Nodes(), s.whyHTTP(), s.data.TransportWarning()), err
}

// width is how many pieces of a file move at once.
func (r *run) width(size int64) int {
	return int(min((size-1)/rangeBytes+1, piecesPerFile, int64(r.Concurrency)))
}

// start waits for free slots, and runs a job in them. Jobs end with the run, so the wait does too.
func (r *run) start(slots int, job func()) {
	_ = r.slots.Acquire(context.Background(), int64(slots)) // only its context could fail it
	r.jobs.Go(func() {
		defer r.slots.Release(int64(slots))
		job()
	})
}

// countAhead finds the total with a second walk, because the first one waits for the copies. The
// copy does not depend on it: if it fails or is too slow, the progress only lacks a total.
func (r *run) countAhead(ctx context.Context, count func(context.Context) (*tally, error)) {
	if r.Meter == nil {
		return
	}
	r.counting.Go(func() {
		if total, err := count(ctx); err == nil {
			r.report.total.Store(total)
		}
	})
}

// outcome is what became of a file without an error.
type outcome int

const (
	copied     outcome = iota
	unverified         // copied, but the object has no checksum
	skipped
)

// copyFile runs and records the copy of one file. attempt counts from 0.
func (r *run) copyFile(ctx context.Context, name string, size int64, try func(attempt int) (outcome, error)) {
	for attempt := 0; ctx.Err() == nil; attempt++ {
		result, err := try(attempt)
		if err == nil {
			r.report.count(result, size)
			return
		}
		changed := hasChanged(err)
		if changed {
			err = errChanged
		}
		// A part that was sent again can be replaced by its first attempt, which has another ETag.
		if (!changed && code(err) != "InvalidPart") || attempt == maxRestarts {
			r.fail(ctx, name, err)
			return
		}
	}
}

func hasChanged(err error) bool {
	return errors.Is(err, errChanged) || status(err) == http.StatusPreconditionFailed
}

// fail reports a file that is not copied. It ends the run if the other files would fail too.
func (r *run) fail(ctx context.Context, name string, err error) {
	if ctx.Err() != nil {
		return
	}
	if endsRun(err) || (errors.Is(err, errUnavailable) && r.report.unserved.Add(1) >= maxUnserved) {
		r.stop(fmt.Errorf("stopped at %q: %s", name, describe(err)))
		return
	}
	r.report.failed.Add(1)
	r.report.warn(name, describe(err))
}

// endsRun is false for a broken response, because a node also aborts that of an unreadable object.
func endsRun(err error) bool {
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return true
	}
	switch code(err) {
	case "NoSuchBucket", "InvalidAccessKeyId", "ExpiredToken", "QuotaExceeded":
		return true
	}
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) ||
		status(err) == http.StatusInsufficientStorage || errors.Is(err, client.ErrClusterMismatch)
}

// each calls f for 0 to n-1, width at a time, until one call fails.
func each(ctx context.Context, n, width int, f func(ctx context.Context, i int) error) error {
	if n == 1 {
		return f(ctx, 0)
	}
	group, inner := errgroup.WithContext(ctx)
	group.SetLimit(width)
	for i := 0; i < n && inner.Err() == nil; i++ {
		group.Go(func() error { return f(inner, i) })
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// pieces cuts size bytes into pieces of step bytes, and a shorter last one.
type pieces struct{ size, step int64 }

func (p pieces) count() int { return int((p.size + p.step - 1) / p.step) }

func (p pieces) at(i int) (offset, n int64) {
	offset = int64(i) * p.step
	return offset, min(p.step, p.size-offset)
}
