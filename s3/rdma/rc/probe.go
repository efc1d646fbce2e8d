package rc

import (
	"context"
	"errors"

	"objstore/shard/dc"
	"objstore/shard/rc"
)

// Probe tests whether the client answers on the connection of a lease that has no bytes.
func (l *Lease) Probe(ctx context.Context, w dc.Window) error {
	err := l.e.link.Probe(ctx, w)
	if errors.Is(err, rc.ErrGone) {
		return errors.Join(ErrUnknown, err)
	}
	return err
}
