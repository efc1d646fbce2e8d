package rdma

import (
	"context"

	"objstore/shard"
)

// sink is a drive that takes everything and gives the same bytes for ever: what is measured is the transport.
type sink struct {
	shard.Endpoint
	data []byte
	crcs []uint32
}

type sinkWriter struct{ spec shard.Spec }

func (s *sink) Create(_ context.Context, spec shard.Spec) (shard.Writer, error) {
	return &sinkWriter{spec}, nil
}

func (s *sink) Read(_ context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	clear(dst[:min(len(dst), probeSize)])
	first := req.Offset / shard.BlockSize
	return s.crcs[first : first+uint64(shard.Blocks(req.Length))], nil
}

func (w *sinkWriter) Append(context.Context, *shard.Buf, []byte, []uint32) error { return nil }

func (w *sinkWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func (*sinkWriter) Pause(context.Context) error { return nil }

func (w *sinkWriter) Commit(context.Context) (shard.Ack, error) {
	return shard.Ack{Drive: w.spec.Drive, Incarnation: w.spec.Incarnation}, nil
}
func (w *sinkWriter) Abort(error) {}

func benchOne(ctx context.Context, ep shard.Endpoint, spec shard.Spec, buf *shard.Buf, crcs []uint32, dir string) error {
	if dir == "get" {
		_, err := ep.Read(ctx, shard.ReadRequest{Ref: spec.Ref, Length: spec.Length}, nil, buf.B)
		return err
	}
	w, err := ep.Create(ctx, spec)
	if err != nil {
		return err
	}
	for at := 0; at < len(buf.B); at += 1 << 20 {
		n := min(1<<20, len(buf.B)-at)
		first := at / shard.BlockSize
		if err := w.Append(ctx, buf, buf.B[at:at+n], crcs[first:first+shard.Blocks(uint64(n))]); err != nil {
			w.Abort(err)
			return err
		}
	}
	_, err = w.Commit(ctx)
	return err
}
