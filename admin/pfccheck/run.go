package pfccheck

import (
	"context"
	"time"

	"objstore/admin"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// Run checks and compares all nodes, as `pfc-check cluster` does without --active. It reads their configuration, and puts no load
// on the network. Each node listens for its switch's LLDP frames for at most lldp. A node that does not answer is a finding.
func Run(ctx context.Context, c *admin.Client, lldp time.Duration) (*fabric.Report, error) {
	listing, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	names, dial, err := Nodes(listing, c)
	if err != nil {
		return nil, err
	}
	members, remotes := fabric.Collect(ctx, names, dial, lldp)
	for _, remote := range remotes {
		if remote != nil {
			_ = remote.Close() // the node also ends an idle session
		}
	}
	for _, m := range members {
		if oerr.Is(m.Err, oerr.PermissionDenied) {
			return nil, m.Err
		}
	}
	return fabric.JudgeCluster(members, time.Now().UTC(), fabric.DefaultOptions()), nil
}
