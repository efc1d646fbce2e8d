package tcp

import (
	"context"

	"objstore/shard"
)

// minSplice is the smallest frame, in bytes, for which setting up a pipe costs less than two copies.
const minSplice = 256 << 10

// cells answers a read with frames of at most 1 MiB, or with an error in place of any of them.
func (c *serverConn) cells(ctx context.Context, req shard.ReadRequest) error {
	for left := req.Length; left > 0; left -= req.Length {
		req.Length = min(left, maxData)
		readErr, connErr := c.sendFrame(ctx, req)
		if readErr != nil {
			return c.fail(readErr)
		}
		if connErr != nil {
			return connErr
		}
		c.s.n.bytesRead.Add(req.Length)
		req.Offset += req.Length
	}
	return nil
}

// sendFrame sends one frame of cells. After readErr nothing of the frame was sent, so the connection remains usable.
func (c *serverConn) sendFrame(ctx context.Context, req shard.ReadRequest) (readErr, connErr error) {
	if c.l.raw != nil && req.Length >= minSplice {
		cells, crcs, err := c.s.ep.Splice(ctx, req)
		if err != nil {
			return err, nil
		}
		if cells != nil {
			defer cells.Close()
			c.openCells(crcs)
			sealFrame(c.l.out, 0, kindCells, 0, int(req.Length))
			return nil, cells.Send(c.l.raw, c.l.out)
		}
	}
	buf, err := c.s.pool.Get(ctx, int(req.Length))
	if err != nil {
		return err, nil
	}
	defer buf.Release()
	crcs, err := c.s.ep.Read(ctx, req, buf, buf.B)
	if err != nil {
		return err, nil
	}
	c.openCells(crcs)
	return nil, c.l.send(kindCells, 0, buf.B)
}

func (c *serverConn) openCells(crcs []uint32) {
	c.writeDeadline()
	c.l.open()
	c.l.out = appendCRCs(c.l.out, crcs)
}
