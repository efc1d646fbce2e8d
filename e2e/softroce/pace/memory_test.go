package pace

import (
	"bytes"
	"context"
	"math/rand/v2"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// nowhere is the drive that memory stands for.
const nowhere = ident.Drive(3)

// memory is a store without a drive: it takes every shard and forgets it, and reads any shard of the blob that all of the
// measurement's shards have. A buffer that it was given for a read keeps its bytes, so that only the first read of
// each writes; the checksums of both ways are real, and whoever pulls checks them.
type memory struct {
	shard.Endpoint        // nil: nothing else is asked of it
	block          []byte // of every shard, again and again
	crcs           []uint32
}

const maxShard = 16 << 20 // bytes

var blob = ident.ID{'p', 'a', 'c', 'e'}

func newMemory() *memory {
	m := &memory{block: make([]byte, shard.BlockSize)}
	rand.NewChaCha8([32]byte{1}).Read(m.block)
	for i := range maxShard / shard.BlockSize {
		m.crcs = append(m.crcs, shard.BlockCRC(blob, 0, uint64(i), m.block))
	}
	return m
}

// fill makes b the bytes of a shard.
func (m *memory) fill(b []byte) {
	for len(b) > 0 {
		if n := min(len(b), 64); !bytes.Equal(b[:n], m.block[:n]) {
			copy(b, m.block)
		}
		b = b[min(len(b), len(m.block)):]
	}
}

// Read implements shard.Endpoint.
func (m *memory) Read(_ context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	m.fill(dst)
	first := req.Offset / shard.BlockSize
	return m.crcs[first : first+uint64(shard.Blocks(req.Length))], nil
}

// Create implements shard.Endpoint.
func (m *memory) Create(_ context.Context, spec shard.Spec) (shard.Writer, error) {
	return &taker{spec: spec}, nil
}

type taker struct {
	spec shard.Spec
	done uint64
}

// Append implements shard.Writer.
func (w *taker) Append(_ context.Context, _ *shard.Buf, data []byte, _ []uint32) error {
	w.done += uint64(len(data))
	return nil
}

func (w *taker) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func (*taker) Pause(context.Context) error { return nil }

// Commit implements shard.Writer.
func (w *taker) Commit(context.Context) (shard.Ack, error) {
	if w.done != w.spec.Length {
		return shard.Ack{}, oerr.Errorf("pace.commit", oerr.Corrupt, "read %d bytes, expected %d", w.done, w.spec.Length)
	}
	return shard.Ack{Drive: w.spec.Drive, Incarnation: w.spec.Incarnation}, nil
}

// Abort implements shard.Writer.
func (w *taker) Abort(error) {}
