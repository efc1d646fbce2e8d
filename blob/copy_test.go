package blob

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testrand"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// copyScene is a shard on drive 1, and a Copy of it to drive 2, which has an older copy.
type copyScene struct {
	Copy
	from, to  *shardtest.Mem
	source    shard.Ref
	data, old []byte
	pool      *shard.Pool
	reads     int
}

func newCopyScene(t *testing.T, length int) *copyScene {
	s := &copyScene{from: shardtest.NewMem(1), to: shardtest.NewMem(2), pool: shard.NewPool(4 << 20),
		data: testrand.Bytes(length, 1), old: testrand.Bytes(length, 2)}
	s.source = shard.Ref{Drive: 1, Incarnation: 1, Epoch: 1, Blob: ident.New()}
	s.Spec = shard.Spec{Ref: s.source, K: 1, M: 1, CellSize: shard.BlockSize, Length: uint64(length),
		BodyLen: uint64(length), Key: "key", Attempt: 1}
	store := func(m *shardtest.Mem, data []byte) uint64 {
		crcs := shard.AppendCRCs(nil, s.source.Blob, 0, 0, data)
		w, err := m.Create(t.Context(), s.Spec)
		if err == nil {
			err = w.Append(t.Context(), nil, data, crcs)
		}
		if err == nil {
			_, err = w.Commit(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		return shard.Digest(crcs)
	}
	s.Blob = &metadata.Blob{ID: s.source.Blob, Digests: []uint64{store(s.from, s.data), 0}}
	s.Spec.Drive = 2
	store(s.to, s.old)
	s.To = s.to
	s.Timeout = time.Second
	s.Span = 4 * shard.BlockSize
	memory := NewMemory(s.pool, s.pool.Budget(), 0)
	s.From(s.from, s.source, func(ctx context.Context, n int) (*Buffer, error) {
		s.reads++
		if s.pool.InUse() != 0 {
			t.Error("the copy asked for a buffer while it held one")
		}
		return memory.Get(ctx, n, time.Second)
	})
	t.Cleanup(func() {
		if s.pool.InUse() != 0 || s.to.Writers() != 0 {
			t.Errorf("%d bytes and %d writers are left", s.pool.InUse(), s.to.Writers())
		}
		s.pool.Close()
	})
	return s
}

func (s *copyScene) targetHas(want []byte) bool {
	data, _ := s.to.Data(s.Spec.Ref)
	return bytes.Equal(data, want)
}

const largeShard = shard.SegmentLimit + shard.Align

func TestACopyReplacesTheOldOneAndReadsASmallShardAtOnce(t *testing.T) {
	for length, reads := range map[int]int{shard.Align: 1, shard.SegmentLimit: 1, largeShard: 5} {
		s := newCopyScene(t, length)
		if err := s.Run(t.Context()); err != nil || !s.targetHas(s.data) || s.reads != reads || !s.Sealing {
			t.Errorf("%d bytes: %v after %d reads, expected %d", length, err, s.reads, reads)
		}
	}
}

func TestACopyThatFailsSaysWhyAndLeavesTheOldOne(t *testing.T) {
	onTarget := func(f shardtest.Fault) func(*copyScene) { return func(s *copyScene) { s.to.SetFault(f) } }
	for name, c := range map[string]struct {
		prepare                              func(s *copyScene)
		kind                                 oerr.Kind
		untouched, mismatch, target, sealing bool
	}{
		"no source": {prepare: func(s *copyScene) { s.from.Drop(s.source) },
			kind: oerr.ShardMissing, untouched: true},
		"a hung source": {prepare: func(s *copyScene) { s.from.SetFault(shardtest.Hang()) },
			kind: oerr.DeadlineExceeded, untouched: true},
		"a bad last block": {prepare: func(s *copyScene) { s.from.Corrupt(s.source, largeShard-1) },
			kind: oerr.Corrupt},
		"other bytes": {prepare: func(s *copyScene) {
			s.Read = func(ctx context.Context, off int64, n int) (*shard.Buf, error) {
				buf, err := s.pool.Get(ctx, n)
				if err == nil {
					clear(buf.B)
				}
				return buf, err
			}
		}, kind: oerr.Corrupt, mismatch: true},
		"a full target": {prepare: onTarget(shardtest.Fail(oerr.DriveFull, shardtest.OpCreate)),
			kind: oerr.DriveFull, target: true},
		"a hung append": {prepare: onTarget(shardtest.Hang(shardtest.OpAppend)),
			kind: oerr.DeadlineExceeded, target: true},
		"a hung commit": {prepare: onTarget(shardtest.Hang(shardtest.OpCommit)),
			kind: oerr.DeadlineExceeded, target: true, sealing: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newCopyScene(t, largeShard)
				c.prepare(s)
				creates := s.to.Calls(shardtest.OpCreate)
				err := s.Run(t.Context())
				if !oerr.Is(err, c.kind) || s.Mismatch != c.mismatch || s.Sealing != c.sealing ||
					(s.TargetErr != nil) != c.target {
					t.Errorf("%v; mismatch %t, sealing %t, target: %v", err, s.Mismatch, s.Sealing, s.TargetErr)
				}
				if untouched := s.to.Calls(shardtest.OpCreate) == creates; untouched != c.untouched {
					t.Errorf("the target is untouched: %t", untouched)
				}
				if !s.targetHas(s.old) {
					t.Error("the old copy has changed")
				}
			})
		})
	}
}

// wrongAck is a drive whose acknowledgements are changed on their way.
type wrongAck struct {
	shard.Endpoint
	shard.Writer
	change func(*shard.Ack)
}

func (w wrongAck) Create(ctx context.Context, spec shard.Spec) (_ shard.Writer, err error) {
	w.Writer, err = w.Endpoint.Create(ctx, spec)
	return w, err
}

func (w wrongAck) Commit(ctx context.Context) (shard.Ack, error) {
	ack, err := w.Writer.Commit(ctx)
	w.change(&ack)
	return ack, err
}

func TestACopyNeedsTheRightAcknowledgement(t *testing.T) {
	for _, change := range []func(*shard.Ack){func(a *shard.Ack) { a.Drive++ }, func(a *shard.Ack) { a.Digest++ }} {
		s := newCopyScene(t, shard.Align)
		s.To = wrongAck{Endpoint: s.to, change: change}
		if err := s.Run(t.Context()); !oerr.Is(err, oerr.Corrupt) || s.TargetErr == nil || !s.Sealing {
			t.Errorf("%v; sealing %t, target: %v", err, s.Sealing, s.TargetErr)
		}
	}
}
