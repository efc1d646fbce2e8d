package control

import (
	"context"
	"encoding/json"
	"log/slog"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/health/outlier"
)

// peers plays the members that a survey calls. A node without a drive to report does not answer.
type peers struct {
	wire.Caller
	Members
	source cluster.Source
	drive  func(*cluster.Drive) *admin.DriveInfo // nil if it is down
}

// newService returns the service of node 1, whose surveys find the drives as described.
func newService(deps Deps, drive func(*cluster.Drive) *admin.DriveInfo) *Service {
	p := peers{source: deps.Source, drive: drive}
	deps.Self = 1
	deps.Scheme = "http://"
	deps.Caller = p
	deps.Members = p
	deps.Log = slog.New(slog.DiscardHandler)
	deps.Clock = medianclock.New(deps.Self, medianclock.System)
	deps.Keyring = func() pki.Keyring { return pki.Keyring{} }
	if deps.Slow == nil {
		deps.Slow = func() []outlier.Slow { return nil }
	}
	return New(deps)
}

func (peers) Registered() bool                        { return true }
func (peers) Liveness(ident.Node) (alive, known bool) { return false, true }

func (p peers) Call(_ context.Context, node ident.Node, _ wire.Method, _ []byte) ([]byte, error) {
	var r condition.Report
	for _, d := range p.source.View().Drives {
		if d.Node != node {
			continue
		}
		if info := p.drive(d); info != nil {
			info.ID, info.Incarnation = uint32(d.ID), uint32(d.Incarnation)
			r.Drives = append(r.Drives, *info)
		}
	}
	if len(r.Drives) == 0 {
		return nil, oerr.Errorf("test", oerr.Unavailable, "connection refused")
	}
	return json.Marshal(r)
}
