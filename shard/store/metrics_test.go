package store

import (
	"context"
	"syscall"
	"testing"

	"objstore/internal/oerr"
)

func TestFailedWritesAndSyncsAreCounted(t *testing.T) {
	for _, op := range []string{"pwritev", "fdatasync"} {
		for _, length := range []uint64{64 << 10, 1 << 20} {
			r, fs, _ := faultRig(t, nil)
			r.mustPut(specOf(1, length))
			if m := r.Metrics()[0]; m.WriteErrors != 0 || m.Rejected != 0 {
				t.Fatalf("a healthy drive has %d write errors and %d rejections", m.WriteErrors, m.Rejected)
			}
			fs.set(failOn(op, "", syscall.EIO))
			_, err := r.put(testCtx(t), specOf(1, length), 1<<20)
			wantKind(t, err, oerr.DriveFenced)
			if r.Metrics()[0].WriteErrors == 0 {
				t.Errorf("a failed %s of %d bytes was not counted", op, length)
			}
		}
	}
}

func TestRefusalsOfEveryQueueAreCounted(t *testing.T) {
	r, _, _ := faultRig(t, func(c *Config) { c.Limits = Limits{ReadWorkers: 1, WriteWorkers: 1, MaxWaiting: 1, MaxWriters: 1} })
	d := r.all()[0]
	var want int64
	refused := func(queue string, err error) {
		t.Helper()
		wantKind(t, err, oerr.Busy)
		want++
		if r.Metrics()[0].Rejected != want {
			t.Fatalf("after a refusal of %s, %d are counted, expected %d", queue, r.Metrics()[0].Rejected, want)
		}
	}
	ctx, cancel := context.WithCancel(testCtx(t))
	defer cancel()
	if _, err := r.Create(ctx, specOf(1, 4096)); err != nil {
		t.Fatal(err)
	}
	_, err := r.Create(ctx, specOf(1, 4096))
	refused("the writers", err)

	for name, pool := range map[string]*ioPool{"the reads": d.reads, "the writes": d.writes, "the lookups": d.lookups} {
		pool.waiting.Add(pool.maxWaiting)
		slot, err := pool.acquire(ctx)
		for ; err == nil; slot, err = pool.acquire(ctx) {
			defer pool.release(slot)
		}
		refused(name, err)
	}

	full := &committer{d: d}
	full.mu.queue = make([]logOp, d.limits.MaxQueue)
	refused("the commits", full.push(logOp{}))
}
