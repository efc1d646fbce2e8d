package replicas

import (
	"context"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// Export is host.Export at the replica that leads the group. If that is not on this node, the error is oerr.NotLeader.
func (h *Hosts) Export(ctx context.Context, g ident.Group, idle time.Duration) (*host.Export, error) {
	for _, d := range h.drives() {
		if e, err := d.Export(ctx, g, idle); !oerr.Is(err, oerr.NotLeader) {
			return e, err
		}
	}
	return nil, oerr.Errorf("replicas.export", oerr.NotLeader, "this node does not lead group %d", g)
}
