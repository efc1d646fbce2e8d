package node

import (
	"context"

	"objstore/node/internal/storage/folder"
)

// saveEndpoints records the node's URLs in its data folders, for the commands that take --dir.
func (p *process) saveEndpoints(ctx context.Context, ports *ports, s *storage) {
	self, scheme := s.id.Node, ports.http.Scheme()
	if err := s.drives.Share(ctx, folder.EndpointsFile, folder.Endpoints{S3: scheme + self.S3, Admin: scheme + self.Admin}); err != nil {
		p.cfg.Log.Warn("cannot save the node's addresses; commands that use this folder need --endpoint", "error", err)
	}
}
