package read

import (
	"context"
	"slices"

	"objstore/blob"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// unmappedMax is the size of the largest buffer that Fill takes, in bytes.
const unmappedMax = 4 << 20

// Unmapped reads a blob whose shards the caller has found itself. After a disaster, the blob may
// have no row, and the map may lack its placement group.
type Unmapped struct {
	Geometry erasure.Geometry
	Codec    *erasure.Codec
	Pool     *shard.Pool
	// Read fills dst with the checked bytes of a shard at off, and reports whether it could. It sets
	// its own deadline. Calls for different shards are concurrent, and end before Fill returns.
	Read func(index uint8, off int64, dst []byte) bool
}

// Fill puts the bytes at off of every shard into out, whose slices have one length. The error is
// Unavailable if too few shards could be read.
func (u *Unmapped) Fill(ctx context.Context, off int64, out [][]byte) error {
	k := int(u.Geometry.K)
	step := min(len(out[0]), stepWithin(unmappedMax, k))
	buf, err := u.Pool.Get(ctx, k*step)
	if err != nil {
		return oerr.Wrap("blob.read", err)
	}
	defer buf.Release()
	return u.fill(ctx, &blob.Buffer{Buf: buf}, off, out, step)
}

// fill works in steps. It repeats one that fails block by block, for the reason given at Reader.salvage.
func (u *Unmapped) fill(ctx context.Context, buf *blob.Buffer, off int64, out [][]byte, step int) error {
	r := &Reader{Drives: &blob.Drives{}, ReadTimeout: never, HedgeMin: 2 * never}
	src := &Source{Blob: &metadata.Blob{}, g: u.Geometry, codec: u.Codec}
	holders, ranges := make([]blob.Target, len(out)), make([][]byte, len(out))
	unknown := new(blob.Health) // the caller chooses the drives
	for i := range holders {
		holders[i] = blob.Target{Alive: true, Health: unknown}
	}
	scratch := slices.Collect(slices.Chunk(buf.B[:int(src.g.K)*step], step))
	for lo := 0; lo < len(out[0]); lo += step {
		hi := min(lo+step, len(out[0]))
		for i := range out {
			ranges[i] = out[i][lo:hi]
		}
		f := r.newRangeFetch(src, off+int64(lo), off+int64(hi), buf, scratch)
		f.unmapped = u
		err := f.fillRange(ctx, holders, ranges)
		for ; f.open > 0; f.open-- {
			<-f.results
		}
		if err != nil && f.size() > shard.BlockSize {
			err = u.fill(ctx, buf, f.lo, ranges, shard.BlockSize)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (u *Unmapped) read(index int, off int64, dst []byte) error {
	if u.Read(uint8(index), off, dst) {
		return nil
	}
	return blob.ErrNoAnswer
}
