package speed

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func fixture(t *testing.T) (*Endpoint, *shardtest.Mem, *shard.Pool) {
	t.Helper()
	drives := shardtest.NewMem(1)
	pool := shard.NewPool(16 << 20)
	t.Cleanup(func() {
		if used := pool.InUse(); used != 0 {
			t.Errorf("%d bytes of the pool are still out", used)
		}
		pool.Close()
		if n := drives.Shards() + drives.Writers(); n != 0 {
			t.Errorf("%d shards or writers reached a drive", n)
		}
	})
	return New(drives), drives, pool
}

func TestARunMovesWholeShardsBothWays(t *testing.T) {
	for _, size := range []uint64{MinSize, shard.BlockSize + MinSize, 1 << 20, 5<<20 + MinSize} {
		for _, op := range []Op{Write, Read} {
			e, _, pool := fixture(t)
			id, err := e.Grant(size, MaxLife)
			if err != nil {
				t.Fatal(err)
			}
			res, err := Run(t.Context(), Config{Endpoint: &checking{e}, Transport: "tcp", Pool: pool, Op: op, Grant: id, Size: size, Duration: MinDuration})
			if err != nil {
				t.Fatalf("%s of %d bytes: %v", op, size, err)
			}
			if res.Shards == 0 || len(res.Carried) != 1 || res.Carried["tcp"] != res.Shards*size {
				t.Errorf("%s of %d bytes: %d shards, carried %v, expected that many times the size by tcp", op, size, res.Shards, res.Carried)
			}
			if res.Took < MinDuration {
				t.Errorf("%s took %s, expected at least %s", op, res.Took, MinDuration)
			}
		}
	}
}

// checking checks what is written, as a transport does.
type checking struct{ shard.Endpoint }

type checkingWriter struct {
	shard.Writer
	blob ident.ID
	done uint64
}

func (c *checking) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	w, err := c.Endpoint.Create(ctx, spec)
	return &checkingWriter{w, spec.Blob, 0}, err
}

func (w *checkingWriter) Append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	if err := shard.CheckBlocks(w.blob, 0, w.done/shard.BlockSize, data, crcs); err != nil {
		return err
	}
	w.done += uint64(len(data))
	return w.Writer.Append(ctx, buf, data, crcs)
}

func (w *checkingWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func TestNobodyReachesAScratchShardWithoutItsGrant(t *testing.T) {
	e, _, pool := fixture(t)
	now := time.Now()
	e.now = func() time.Time { return now }
	id, err := e.Grant(1<<20, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	read := func(blob ident.ID, index uint8) error {
		dst := make([]byte, shard.BlockSize)
		_, err := e.Read(t.Context(), shard.ReadRequest{Ref: shard.Ref{Drive: ScratchDrive, Blob: blob, Index: index}, Length: shard.BlockSize}, nil, dst)
		return err
	}
	if err := read(id, 0); err != nil {
		t.Errorf("with the grant: %v", err)
	}
	if err := read(ident.New(), 0); !oerr.Is(err, oerr.PermissionDenied) {
		t.Errorf("with another id: read %v, expected permission denied", err)
	}
	if err := read(id, 1); !oerr.Is(err, oerr.PermissionDenied) {
		t.Errorf("with another index: read %v, expected permission denied", err)
	}
	now = now.Add(2 * time.Second)
	if err := read(id, 0); !oerr.Is(err, oerr.PermissionDenied) {
		t.Errorf("after its life: read %v, expected permission denied", err)
	}
	now = now.Add(-2 * time.Second)
	e.Revoke(id)
	_, err = Run(t.Context(), Config{Endpoint: e, Transport: "tcp", Pool: pool, Op: Write, Grant: id, Size: 1 << 20, Duration: MinDuration})
	if !oerr.Is(err, oerr.PermissionDenied) {
		t.Errorf("after it was revoked: read %v, expected permission denied", err)
	}
}

func TestGrantsAndTransfersAreBounded(t *testing.T) {
	e, _, _ := fixture(t)
	now := time.Now()
	e.now = func() time.Time { return now }
	var id ident.ID
	for range maxGrants {
		var err error
		if id, err = e.Grant(MinSize, time.Second); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := e.Grant(MinSize, time.Second); !oerr.Is(err, oerr.Busy) {
		t.Errorf("one grant more than %d: read %v, expected busy", maxGrants, err)
	}
	var open []shard.Writer
	spec := shard.Spec{Ref: shard.Ref{Drive: ScratchDrive, Blob: id}, K: 1, Length: MinSize}
	for range maxTransfer {
		w, err := e.Create(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, w)
	}
	if _, err := e.Create(t.Context(), spec); !oerr.Is(err, oerr.Busy) {
		t.Errorf("one transfer more than %d: read %v, expected busy", maxTransfer, err)
	}
	for _, w := range open {
		w.Abort(errors.New("enough"))
		w.Abort(errors.New("twice is once"))
	}
	if _, err := e.Create(t.Context(), spec); err != nil {
		t.Errorf("after they ended: %v", err)
	}
	now = now.Add(2 * time.Second)
	if _, err := e.Grant(MinSize, time.Second); err != nil {
		t.Errorf("after the others' lives: %v", err)
	}
	for _, c := range []struct {
		size uint64
		life time.Duration
	}{{0, time.Second}, {MinSize + 1, time.Second}, {MaxSize + shard.Align, time.Second}, {MinSize, 0}, {MinSize, MaxLife + 1}} {
		if _, err := e.Grant(c.size, c.life); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("%d bytes for %s: read %v, expected invalid argument", c.size, c.life, err)
		}
	}
}

func TestACommitNeedsEveryBlockInItsPlace(t *testing.T) {
	e, _, _ := fixture(t)
	const size = 2 * shard.BlockSize
	id, err := e.Grant(size, time.Minute/2)
	if err != nil {
		t.Fatal(err)
	}
	good := table(e.noise, id, size)
	for name, c := range map[string]struct {
		bytes int
		crcs  []uint32
	}{"half": {shard.BlockSize, good[:1]}, "swapped": {size, []uint32{good[1], good[0]}}, "too much": {size + 1, good}} {
		w, err := e.Create(t.Context(), shard.Spec{Ref: shard.Ref{Drive: ScratchDrive, Blob: id}, Length: size})
		if err != nil {
			t.Fatal(err)
		}
		if err = w.Append(t.Context(), nil, make([]byte, c.bytes), c.crcs); err == nil {
			_, err = w.Commit(t.Context())
		}
		if err == nil {
			t.Errorf("%s: acknowledged", name)
		}
		w.Abort(nil)
	}
}

func TestOtherShardsGoToTheDrives(t *testing.T) {
	drives := shardtest.NewMem(1)
	e := New(drives)
	want := shard.Ref{Drive: 1, Incarnation: 1, Blob: ident.New()}
	_, err := e.Read(t.Context(), shard.ReadRequest{Ref: want, Length: shard.BlockSize}, nil, make([]byte, shard.BlockSize))
	if !oerr.Is(err, oerr.ShardMissing) {
		t.Errorf("read %v, expected the drive's answer: shard missing", err)
	}
	w, err := e.Create(t.Context(), shard.Spec{Ref: want, K: 1, CellSize: 4096, Length: 4096, BodyLen: 4096, Attempt: 1})
	if err != nil {
		t.Fatal(err)
	}
	if drives.Writers() != 1 {
		t.Errorf("%d writers on the drive, expected 1", drives.Writers())
	}
	w.Abort(errors.New("enough"))
}

func TestARunEndsWithItsContextAndWithAFailure(t *testing.T) {
	e, _, pool := fixture(t)
	id, err := e.Grant(1<<20, MaxLife)
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{Endpoint: e, Transport: "tcp", Pool: pool, Op: Write, Grant: id, Size: 1 << 20, Duration: MaxDuration}
	ctx, cancel := context.WithTimeout(t.Context(), MinDuration)
	defer cancel()
	begun := time.Now()
	if _, err := Run(ctx, cfg); err == nil {
		t.Error("a run whose context ended says that it went well")
	}
	if took := time.Since(begun); took > MaxDuration/2 {
		t.Errorf("it took %s to notice", took)
	}
	one := cfg
	one.Op, one.Duration, one.Streams = Read, MinDuration, 1
	if res, err := Run(t.Context(), one); err != nil || res.Shards == 0 {
		t.Errorf("one stream: %+v, %v", res, err)
	}
	for _, n := range []int{-1, Streams + 1} {
		if one.Streams = n; !oerr.Is(one.Validate(), oerr.InvalidArgument) {
			t.Errorf("%d streams: read %v, expected invalid argument", n, one.Validate())
		}
	}
	cfg.Op, cfg.Size, cfg.Duration = "sideways", 1, 0
	if _, err := Run(t.Context(), cfg); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("a senseless run: read %v, expected invalid argument", err)
	}
}
