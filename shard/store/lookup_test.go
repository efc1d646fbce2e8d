package store

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

// stuckFS is what Pebble works on: reads wait while there is a gate, until that is closed.
type stuckFS struct {
	vfs.FS
	gate atomic.Pointer[chan struct{}]
}

type stuckFile struct {
	vfs.File
	fs *stuckFS
}

func (s *stuckFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := s.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return stuckFile{f, s}, nil
}

func (f stuckFile) ReadAt(b []byte, off int64) (int, error) {
	if gate := f.fs.gate.Load(); gate != nil {
		<-*gate
	}
	return f.File.ReadAt(b, off)
}

func TestLookupsEndAtTheirDeadlineWhileTheIndexHangs(t *testing.T) {
	fs := &stuckFS{FS: vfs.Default}
	vfs.Default = fs // the index does not go through Config.FS
	t.Cleanup(func() { vfs.Default = fs.FS })
	r := newRig(t, 1, nil)
	spec := specOf(1, 64<<10)
	r.mustPut(spec)
	gate := make(chan struct{})
	fs.gate.Store(&gate) // before the row is in a table: Pebble looks at new ones by itself, and what it has read is in the cache
	if err := r.all()[0].index.flush(); err != nil {
		t.Fatal(err)
	}
	first := make(chan error, 1)
	go func() { first <- r.check(&spec) }()
	testwait.Until(t, "the drive is seen to be slow", r.all()[0].slow)

	for name, call := range map[string]func(ctx context.Context) error{
		"read": func(ctx context.Context) error {
			_, err := r.Read(ctx, shard.ReadRequest{Ref: spec.Ref, Length: 64 << 10}, nil, make([]byte, 64<<10))
			return err
		},
		"stat":   func(ctx context.Context) error { _, err := r.Stat(ctx, spec.Ref, false); return err },
		"list":   func(ctx context.Context) error { _, err := r.List(ctx, 1, ident.ID{}, 0, 1); return err },
		"delete": func(ctx context.Context) error { return r.Delete(ctx, []shard.Ref{spec.Ref})[0] },
	} {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Millisecond)
		ended := make(chan error, 1)
		go func() { ended <- call(ctx) }()
		select {
		case err := <-ended:
			if !oerr.Is(err, oerr.DeadlineExceeded) {
				t.Errorf("%s: %v", name, err)
			}
		case <-time.After(patience):
			t.Errorf("%s has not returned long after its deadline", name)
		}
		cancel()
	}
	fs.gate.Store(nil)
	close(gate)
	if err := <-first; err != nil {
		t.Errorf("the read that found the drive hanging: %v", err)
	}
	r.mustCheck(&spec)
}
