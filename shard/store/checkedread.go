package store

import (
	"context"

	"objstore/shard"
)

// checkStep is how many bytes are copied from the page cache before they are verified. They are then
// still in the core's L2 cache, which the beginning of a 4 MiB read has left by its end.
const checkStep = 4 * shard.BlockSize

// ReadChecked implements shard.Endpoint. For cached data it needs less CPU time than shard.ReadThenCheck.
func (s *Store) ReadChecked(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) error {
	d, err := s.lookup(ctx, "store.read", &req.Ref)
	if err != nil {
		return err
	}
	defer d.leave()
	check := blockCheck{req: &req}
	crcs, err := d.read(ctx, &req, buf, dst, &check)
	if err != nil {
		return err
	}
	return check.extend(dst, crcs)
}

// blockCheck verifies a read while it proceeds.
type blockCheck struct {
	req    *shard.ReadRequest
	passed int // blocks at the beginning of the read
}

// extend verifies the blocks of data that have not passed yet. data and crcs begin where the read does.
func (c *blockCheck) extend(data []byte, crcs []uint32) error {
	blocks, first := shard.Blocks(uint64(len(data))), c.req.Offset/shard.BlockSize+uint64(c.passed)
	err := shard.CheckBlocks(c.req.Blob, c.req.Index, first, data[c.passed*shard.BlockSize:], crcs[c.passed:blocks])
	if err == nil {
		c.passed = blocks
	}
	return err
}

// readCached copies as much of dst as the page cache has. If check is not nil, it verifies each step
// but the last against the shard's table. A bad block does not pass, so the final check reports it.
func readCached(f File, table []uint32, dst []byte, off int64, check *blockCheck) (done int) {
	for check != nil && len(dst)-done > checkStep {
		n := f.PreadCached(dst[done:][:checkStep], off+int64(done))
		done += n
		if n < checkStep {
			return done
		}
		if check.extend(dst[:done], table[check.req.Offset/shard.BlockSize:]) != nil {
			break
		}
	}
	return done + f.PreadCached(dst[done:], off+int64(done))
}
