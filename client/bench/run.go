package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"objstore/client"
	"objstore/internal/loadgen"
	"objstore/internal/oerr"
)

// Run prepares, measures and cleans up. An error means that nothing could be measured; failed operations are counted in
// the report.
func Run(ctx context.Context, cfg Config) (rep Report, err error) {
	const op = "bench.Run"
	if err := cfg.Validate(); err != nil {
		return rep, oerr.E(op, oerr.InvalidArgument, err)
	}
	b := &bencher{cfg: &cfg, pattern: newPattern(slices.Max(cfg.Sizes))}
	defer func() { err = errors.Join(err, b.close()) }()
	if err := b.open(); err != nil {
		return rep, oerr.Wrap(op, err)
	}
	if err := b.bucket(ctx); err != nil {
		return rep, oerr.Wrap(op, err)
	}
	rep = Report{Endpoints: len(cfg.Endpoints), Op: cfg.Op, Concurrency: cfg.Concurrency, Rounds: cfg.Rounds, Verified: cfg.Verify}
	defer func() {
		rep.Adapter = b.client.Adapter()
		if warning := b.client.ClassWarning(); warning != nil {
			rep.ClassWarning = warning.Error()
		}
		if warning := b.client.TransportWarning(); warning != nil {
			rep.TransportWarning = warning.Error()
		}
		rep.Nodes, rep.Rails = b.client.Nodes(), b.client.Rails()
		if len(rep.Rails) > 0 {
			rep.Transport = b.client.Transport().String()
		}
	}()
	for _, size := range cfg.Sizes {
		cells, err := b.size(ctx, size)
		for _, c := range cells {
			rep.Rows = append(rep.Rows, c.row())
		}
		if err != nil {
			return rep, oerr.Wrap(op, err)
		}
	}
	return rep, nil
}

// bencher is one Run.
type bencher struct {
	cfg     *Config
	pattern *pattern
	client  *client.Client
	workers []*worker
	buffers []*client.Buffer
}

func (b *bencher) close() error {
	var errs []error
	for _, buf := range b.buffers {
		errs = append(errs, buf.Close())
	}
	if b.client != nil {
		errs = append(errs, b.client.Close())
	}
	return errors.Join(errs...)
}

func (b *bencher) bucket(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	// A user may have no right to create a bucket that they can use, and on AWS, creating an existing one resets its ACL.
	_, _, err := b.client.Do(ctx, http.MethodHead, b.cfg.Bucket, "", nil, nil)
	if err == nil {
		return nil
	}
	var e *client.Error
	absent := errors.As(err, &e) && e.Status == http.StatusNotFound
	err = b.client.CreateBucket(ctx, b.cfg.Bucket)
	if errors.As(err, &e) && (e.Code == "BucketAlreadyOwnedByYou" || (e.Code == "AccessDenied" && !absent)) {
		return nil // the first operation shows whether this user may use it
	}
	return err
}

// size measures one size: slices of each way in turns, the order turned around from round to round.
func (b *bencher) size(ctx context.Context, size int64) (cells []*cell, err error) {
	if b.cfg.Op == PutGet {
		return b.firstReads(ctx, size)
	}
	for _, via := range b.cfg.Via {
		cells = append(cells, newCell(b.cfg.Op, size, via))
	}
	if !b.cfg.Keep {
		defer func() { err = errors.Join(err, b.clean(context.WithoutCancel(ctx), size)) }()
	}
	if err := b.prepare(ctx, size); err != nil {
		return nil, err
	}
	for round := range b.cfg.Rounds {
		for _, c := range inTurn(cells, round) {
			b.slice(ctx, c, round)
			if ctx.Err() != nil {
				return cells, ctx.Err()
			}
		}
	}
	return cells, nil
}

// inTurn is the order of a round: that of the round before turned around, so that no way always comes first.
func inTurn(cells []*cell, round int) []*cell {
	order := slices.Clone(cells)
	if round%2 == 1 {
		slices.Reverse(order)
	}
	return order
}

// slice runs all workers for one stretch of a cell.
func (b *bencher) slice(ctx context.Context, c *cell, round int) {
	s := Slice{Size: c.size, Via: c.via, Round: round}
	if b.cfg.Slice != nil {
		b.cfg.Slice(s, true)
	}
	left := newQuota(cmp.Or(c.count, b.cfg.Count), b.cfg.Rounds, round)
	began, cpu := time.Now(), ownCPU()
	if round == 0 {
		c.start = began
	}
	deadline := began.Add(b.cfg.Duration / time.Duration(b.cfg.Rounds))
	var wg sync.WaitGroup
	for _, w := range b.workers {
		w.turn = round // each way reads the same objects
		wg.Go(func() { w.loop(ctx, c, deadline, left) })
	}
	wg.Wait()
	c.spent += time.Since(began)
	c.cpu += ownCPU() - cpu
	if b.cfg.Slice != nil {
		b.cfg.Slice(s, false)
	}
}

// prepare stores what gets read, and reads it once, so that no way finds drives colder than the other.
func (b *bencher) prepare(ctx context.Context, size int64) error {
	if b.cfg.Op == Put {
		return nil
	}
	w := b.workers[0]
	b.pattern.fill(w.buf.Bytes())
	for i := range b.cfg.objects(size) {
		stamp(w.buf.Bytes()[:size], uint64(i))
		if err := b.prepareOne(ctx, w, b.getKey(size, i), int(size)); err != nil {
			return fmt.Errorf("prepare: %w", err)
		}
	}
	return nil
}

func (b *bencher) prepareOne(ctx context.Context, w *worker, key string, n int) error {
	cl := w.c.OverHTTP()
	if _, err := cl.Put(ctx, b.cfg.Bucket, key, w.buf, n); err != nil {
		return err
	}
	_, err := cl.Get(ctx, b.cfg.Bucket, key, w.buf, 0, 0) // the same bytes as are there
	return err
}

// clean removes everything of a size.
func (b *bencher) clean(ctx context.Context, size int64) error {
	var keys []string
	if b.cfg.Op == Get {
		for i := range b.cfg.objects(size) {
			keys = append(keys, b.getKey(size, i))
		}
	} else {
		for _, w := range b.workers {
			for i := range keysOfWorker {
				keys = append(keys, w.putKey(size, i))
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, opTimeout+time.Duration(len(keys))*deleteTimeout)
	defer cancel()
	var errs []error
	for _, k := range keys {
		if err := b.client.Delete(ctx, b.cfg.Bucket, k); err != nil {
			errs = append(errs, fmt.Errorf("clean: objects may remain under %s/%s: %w", b.cfg.Bucket, b.cfg.Prefix, err))
			break // the others would fail alike
		}
	}
	return errors.Join(errs...)
}

func (b *bencher) getKey(size int64, i int) string {
	return fmt.Sprintf("%sget-%d-%d", b.cfg.Prefix, size, i)
}

// ownCPU is this process's user and system time.
func ownCPU() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// cell is one size and way.
type cell struct {
	op   string
	size int64
	via  string

	// With PutGet:
	next  *atomic.Int64 // the number of the next object
	count int64         // of operations

	start time.Time
	spent time.Duration
	cpu   time.Duration

	mu struct {
		sync.Mutex
		ops, bytes, errors, rdma int64 // rdma: of bytes
		placed                   int64
		hist                     loadgen.Hist
		declined                 map[string]int64
		first                    error
	}
}

func newCell(op string, size int64, via string) *cell {
	c := &cell{op: op, size: size, via: via}
	c.mu.declined = map[string]int64{}
	return c
}
