package write_test

import (
	"context"

	"objstore/shard"
)

// sinkWriter acknowledges a shard and keeps nothing.
type sinkWriter struct {
	spec shard.Spec
	crcs []uint32
}

func (w *sinkWriter) Append(_ context.Context, _ *shard.Buf, _ []byte, crcs []uint32) error {
	w.crcs = append(w.crcs, crcs...)
	return nil
}

func (w *sinkWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func (*sinkWriter) Pause(context.Context) error { return nil }

func (w *sinkWriter) Commit(context.Context) (shard.Ack, error) {
	return shard.Ack{Drive: w.spec.Drive, Incarnation: w.spec.Incarnation, Digest: shard.Digest(w.crcs)}, nil
}

func (*sinkWriter) Abort(error) {}
