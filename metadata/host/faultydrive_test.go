package host

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// faultyDrive is one host on real files, with a fault that can be switched on.
type faultyDrive struct {
	*cluster
	h      *testHost
	fault  atomic.Pointer[func(errorfs.Op) error]
	fatals chan error
}

func newFaultyDrive(t *testing.T) *faultyDrive {
	t.Helper()
	d := &faultyDrive{fatals: make(chan error, 8)}
	d.cluster = newCluster(t, 1, func(_ ident.Node, cfg *Config) {
		cfg.Dir = filepath.Join(t.TempDir(), "meta")
		cfg.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if f := d.fault.Load(); f != nil {
				return (*f)(op)
			}
			return nil
		}))
		cfg.Fatal = func(err error) { d.fatals <- err }
		cfg.TickInterval = 2 * time.Millisecond
		cfg.Limits.LogMemTable, cfg.Limits.StateMemTable = 256<<10, 256<<10
	})
	d.h = d.hosts[1]
	d.bootstrap(1)
	d.set(1, 1, "first")
	return d
}

func (d *faultyDrive) inject(f func(errorfs.Op) error) { d.fault.Store(&f) }

// failOps returns err for the given operations on paths that match.
func failOps(err error, match string, kinds ...errorfs.OpKind) func(errorfs.Op) error {
	return func(op errorfs.Op) error {
		if slices.Contains(kinds, op.Kind) && strings.Contains(op.Path, match) {
			return &os.PathError{Op: "injected", Path: op.Path, Err: err}
		}
		return nil
	}
}

var syncOps = []errorfs.OpKind{errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo}

// writeUntilFailure writes from several goroutines until the host has failed, and returns the acknowledged keys.
func (d *faultyDrive) writeUntilFailure() []string {
	ctx := d.ctx()
	acked := make([][]string, 4)
	var wg sync.WaitGroup
	for w := range acked {
		wg.Go(func() {
			for i := 0; d.h.failure() == nil && ctx.Err() == nil; i++ {
				key := fmt.Sprint(w, "/", i, strings.Repeat("x", 4<<10))
				_, err := d.h.Propose(ctx, d.group, command(opSet, 2, 0, 7, key))
				if err == nil {
					acked[w] = append(acked[w], key)
				} else if !oerr.Is(err, oerr.NotLeader) && !oerr.Is(err, oerr.OutcomeUnknown) && !oerr.Is(err, oerr.Unavailable) {
					d.tb.Errorf("the router would not retry: %v", err)
				}
			}
		})
	}
	wg.Wait()
	return slices.Concat(acked...)
}

func (d *faultyDrive) fatal() error {
	d.tb.Helper()
	select {
	case err := <-d.fatals:
		return err
	case <-d.ctx().Done():
		d.tb.Fatal("Fatal was not called")
		return nil
	}
}

// checkFailed checks every call of a failed host.
func (d *faultyDrive) checkFailed() {
	d.tb.Helper()
	h := d.h
	g := d.group
	ctx := d.ctx()
	want := func(call string, kind oerr.Kind, err error) {
		d.tb.Helper()
		if !oerr.Is(err, kind) || oerr.IsCorrupt(err) {
			d.tb.Errorf("%s: %v, expected %s", call, err, kind)
		}
	}
	_, err := h.Propose(ctx, g, command(opSet, 1, 0, 1, "a"))
	want("Propose", oerr.NotLeader, err)
	_, err = h.ReadIndex(ctx, g)
	want("ReadIndex", oerr.NotLeader, err)
	want("AddLearner", oerr.NotLeader, h.AddLearner(ctx, g, Member{Replica: 5, Node: 5}))
	want("View", oerr.Unavailable, h.View(g, func(Reader) error { return nil }))
	want("HandleSnapshot", oerr.Unavailable, h.HandleSnapshot(ctx, nil))
	want("CreateReplica", oerr.Unavailable, h.CreateReplica(ctx, g+1, 5))
	want("DestroyReplica", oerr.Unavailable, h.DestroyReplica(ctx, g, replicaOf(1)))
	if err := Deliver([]*Host{h.Host}, appendBatchHeader(nil, 2, 0)); err != nil {
		d.tb.Errorf("a failed host makes Deliver fail for the node's other hosts: %v", err)
	}
	if s := h.Status()[0]; s.Cause != StopStoreFailed || s.Stopped == "" || s.Leader != 0 || s.LeaderOn != 0 || h.Leader(g) != 0 {
		d.tb.Errorf("leader %d, status %+v", h.Leader(g), s)
	}
}

// reopen closes the host, removes the fault and checks that a new host has the keys.
func (d *faultyDrive) reopen(keys ...string) {
	d.tb.Helper()
	d.close(1)
	d.fault.Store(nil)
	d.open(1)
	d.set(3, 3, "last")
	for _, k := range append(keys, "first") {
		if _, ok := d.h.get(d.group, k); !ok {
			d.tb.Fatalf("acknowledged key %.12s is lost", k)
		}
	}
	if len(d.fatals) > 0 {
		d.tb.Errorf("unexpected call of Fatal: %v", <-d.fatals)
	}
}
