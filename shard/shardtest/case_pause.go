package shardtest

import (
	"bytes"
	"context"
	"slices"

	"objstore/internal/oerr"
	"objstore/shard"
)

// pauseLengths are a shard that transports send in one piece, and one that they stream.
var pauseLengths = []uint64{640 << 10, 1<<20 + 68<<10}

// pausedShard is a writer that has paused after its first block.
type pausedShard struct {
	shard.Writer
	spec shard.Spec
	data []byte
	crcs []uint32
}

func (s *suite) paused(ctx context.Context, length uint64) pausedShard {
	s.Helper()
	p := pausedShard{spec: s.spec(length)}
	p.data, p.crcs = s.body(p.spec)
	var err error
	if p.Writer, err = s.Endpoint.Create(ctx, p.spec); err == nil {
		err = s.appendAll(s.ctx, p.Writer, p.data[:shard.BlockSize], p.crcs, shard.BlockSize)
	}
	if err == nil {
		err = p.Pause(s.ctx)
	}
	if err != nil {
		s.Fatalf("pausing a shard of %d bytes: %v", length, err)
	}
	if got := s.state(p.spec.Ref); got != shard.StateWriting {
		s.Fatalf("a paused shard of %d bytes is %v", length, got)
	}
	return p
}

// finish appends the rest and commits.
func (s *suite) finish(p pausedShard) error {
	defer p.Abort(nil)
	err := s.appendAll(s.ctx, p.Writer, p.data[shard.BlockSize:], p.crcs[1:], 1<<20)
	if err == nil {
		_, err = p.Commit(s.ctx)
	}
	return err
}

func testPause(s *suite) {
	for _, length := range []uint64{4 << 10, 68 << 10, 640 << 10, 1<<20 - 4096, 1 << 20, 1<<20 + 4096, 3 << 20} {
		for _, always := range []bool{true, false} {
			spec := s.spec(length)
			data, crcs := s.body(spec)
			w, err := s.Endpoint.Create(s.ctx, spec)
			if err != nil {
				s.Fatal(err)
			}
			for off := 0; ; {
				for always || s.rng.IntN(2) == 0 {
					if err := w.Pause(s.ctx); err != nil {
						s.Fatalf("pause at %d of %d: %v", off, length, err)
					}
					s.eventually("a paused writer holds no buffer", func() bool {
						return s.pool.InUse() == 0 && !slices.ContainsFunc(s.Pools, func(p *shard.Pool) bool { return p.InUse() > 0 })
					})
					if s.rng.IntN(4) > 0 { // else twice in a row
						break
					}
				}
				if off == len(data) {
					break
				}
				n := min((1+s.rng.IntN(8))*shard.BlockSize, len(data)-off)
				if err := s.appendAll(s.ctx, w, data[off:off+n], crcs[off/shard.BlockSize:], n); err != nil {
					s.Fatalf("append at %d of %d: %v", off, length, err)
				}
				off += n
			}
			if ack, err := w.Commit(s.ctx); err != nil || ack.Digest != shard.Digest(crcs) {
				s.Fatalf("commit of %d bytes: %+v, %v", length, ack, err)
			}
			if w.Pause(s.ctx) == nil {
				s.Error("a pause after the commit succeeded")
			}
			if got, gotCRCs, err := s.read(spec.Ref, 0, length); err != nil || !bytes.Equal(got, data) || !slices.Equal(gotCRCs, crcs) {
				s.Fatalf("%d bytes: read back wrong (error %v)", length, err)
			}
		}
	}
}

func testPausedWriterEnds(s *suite) {
	for _, length := range pauseLengths {
		for _, how := range []string{"abort", "context", "delete", "short commit", "wrong checksum"} {
			ctx, cancel := context.WithCancel(s.ctx)
			p := s.paused(ctx, length)
			_, err := s.write(s.ctx, p.spec, p.data, p.crcs, 1<<20)
			s.wantKind("a second writer of a paused shard", err, oerr.InProgress)
			switch how {
			case "abort":
				p.Abort(nil)
			case "context":
				cancel()
			case "delete":
				if err := s.Endpoint.Delete(s.ctx, []shard.Ref{p.spec.Ref})[0]; err != nil {
					s.Fatal(err)
				}
			case "short commit":
				_, err := p.Commit(s.ctx)
				s.wantKind(how, err, oerr.InvalidArgument)
			case "wrong checksum":
				err := s.appendAll(s.ctx, p.Writer, p.data[:shard.BlockSize], p.crcs, shard.BlockSize) // the first block again
				if err == nil {
					err = p.Pause(s.ctx)
				}
				s.wantKind(how, err, oerr.Corrupt)
			}
			s.eventually("the paused shard is gone after: "+how, func() bool { return s.state(p.spec.Ref) == shard.StateMissing })
			if s.finish(p) == nil {
				s.Errorf("%d bytes: a paused writer outlived: %s", length, how)
			}
			cancel()
			if _, err := s.write(s.ctx, p.spec, p.data, p.crcs, 1<<20); err != nil {
				s.Errorf("%d bytes, written again after %s: %v", length, how, err)
			}
		}
	}
}

func testPauseFaults(s *suite) {
	s.need("Fail, Hang and SetDown", s.Fail != nil && s.Hang != nil && s.SetDown != nil)
	for _, length := range pauseLengths {
		for _, op := range []Op{OpAppend, OpPause, 0} {
			p := s.paused(s.ctx, length)
			ctx, cancel := context.WithCancel(s.ctx)
			kind, undo := oerr.DriveFull, func() {}
			if op != 0 {
				undo = s.Fail(kind, op)
			}
			err := s.appendAll(s.ctx, p.Writer, p.data[shard.BlockSize:2*shard.BlockSize], p.crcs[1:], shard.BlockSize)
			if op == 0 { // the caller gives up on a drive that hangs
				kind, undo = oerr.Canceled, s.Hang()
				go cancel()
			}
			if err == nil {
				err = p.Pause(ctx)
			}
			cancel()
			undo()
			s.wantKind("pause with a fault", err, kind)
			p.Abort(nil)
			s.eventually("the failed shard is gone", func() bool { return s.state(p.spec.Ref) == shard.StateMissing })
		}
		p := s.paused(s.ctx, length)
		s.SetDown(true)
		s.SetDown(false)
		s.wantKind("a paused writer whose drive went away", s.finish(p), oerr.Unavailable)
	}
}

func testPausedThenFenced(s *suite) {
	s.need("SetFenced", s.SetFenced != nil)
	small, large := s.paused(s.ctx, pauseLengths[0]), s.paused(s.ctx, pauseLengths[1])
	s.SetFenced(true)
	s.wantKind("a small shard", s.finish(small), oerr.DriveFenced)
	s.wantKind("a large shard", s.finish(large), oerr.DriveFenced)
}
