package node

import (
	"context"
	"path/filepath"
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/node/internal/storage/folder"
)

// fingerprintEvery is how soon the data folders name a renewed certificate. Until then, commands find it in its file.
const fingerprintEvery = 10 * time.Second

// saveEndpoints records the node's URLs and its certificate in its data folders, for the commands that take --dir.
//
// The certificate's file alone would not do: the node keeps serving the previous certificate while a renewal is incomplete or
// broken, which is when an operator needs the commands.
func (p *process) saveEndpoints(ctx context.Context, ports *ports, s *storage) {
	self, scheme := s.id.Node, ports.http.Scheme()
	saved := folder.Endpoints{S3: scheme + self.S3, Admin: scheme + self.Admin, CertSHA256: ports.http.Fingerprint()}
	save := func() {
		if err := s.drives.Share(ctx, folder.EndpointsFile, saved); err != nil {
			p.cfg.Log.Warn("cannot save the node's addresses; commands that use this folder need --endpoint", "error", err)
		}
	}
	if p.cfg.TLSCert == "" {
		save()
		return
	}
	saved.CertFile, _ = filepath.Abs(p.cfg.TLSCert) // without a working directory, the fingerprint suffices
	save()
	p.background(ctx, func(ctx context.Context) {
		for retry.Pause(ctx, cadence.Next(fingerprintEvery)) {
			if served := ports.http.Fingerprint(); served != saved.CertSHA256 {
				saved.CertSHA256 = served
				save()
			}
		}
	})
}
