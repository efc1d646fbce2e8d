package rc

import (
	"context"
	"errors"
	"fmt"

	"objstore/internal/edge/portprobe"
	"objstore/internal/verbs"
	"objstore/shard/dc"
)

// Probe tests whether the client answers, with a WRITE of no bytes. A failure ends the connection.
//
// Silence does not count against this node's port, because most ports of a GPU host reach no node.
// That port may still be the silent one, so the client's next connection takes another.
func (c *Conn) Probe(ctx context.Context, w dc.Window) error {
	if err := c.f.ports.Enter(); err != nil {
		return err
	}
	defer c.f.ports.Leave()
	if err := c.claim(); errors.Is(err, ErrGone) {
		return ErrGone // why it ended earlier is not this probe's result
	} else if err != nil {
		return err
	}
	defer c.release()
	ctx, cancel := context.WithTimeout(ctx, portprobe.Patience)
	defer cancel()
	err := (&Transfer{c: c, win: w}).writeNothing(ctx)
	if err == nil {
		return nil
	}
	if why := c.retiredWhy(); why != nil {
		return fmt.Errorf("%w: %w", ErrGone, why)
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = portprobe.ErrNoAnswer
	}
	if errors.Is(err, portprobe.ErrNoAnswer) || errors.Is(err, verbs.StatusRetryExceeded) {
		c.f.ports.Health.ProbeFailed(c.at.port.PathTo(c.at.to))
	}
	c.Retire(err)
	return err
}
