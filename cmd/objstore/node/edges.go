package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/httpserver"
	"objstore/cmd/objstore/internal/s3rdma"
	"objstore/internal/fabric"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// startEdges serves the S3 and the admin port.
func (n *node) startEdges(ctx context.Context) error {
	n.closing(n.s3rdma.Close)
	overRDMA, err := n.s3rdma.Start(ctx)
	if errors.As(err, new(s3rdma.ConfigError)) {
		return Refused{err}
	} else if err != nil {
		return err
	}
	// For commands that are given only the folder.
	for _, d := range n.folders.drives {
		if err := writeState(d.dir, endpointsFile, endpoints{S3: n.http.Scheme() + n.me.S3, Admin: n.http.Scheme() + n.me.Admin}); err != nil {
			n.cfg.Log.Warn("cannot save the node's addresses; commands that use this folder need --endpoint", "folder", d.dir, "error", err)
		}
	}
	files, err := maxFiles()
	if err != nil {
		return err
	}
	return n.http.Start(httpserver.Deps{Settings: n.cfg.Settings, NodeName: n.cfg.Name, MaxFiles: files, Cluster: n.group0, Engine: n.engine,
		Health: n, Admin: n, Upgrader: n.newUpgrade(), RDMA: overRDMA, Metrics: n.metrics, Registry: n.registry, Fatal: n.fatal})
}

// maxFiles is how many files this process may have open. Go has raised it to the hard limit.
func maxFiles() (int, error) {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return 0, fmt.Errorf("the limit of open files: %w", err)
	}
	return int(min(l.Cur, 1<<30)), nil
}

// Token implements admin.Node.
func (n *node) Token(ctx context.Context, ttl time.Duration, replaces string) (admin.Token, error) {
	var old ident.Node
	if replaces != "" {
		v, err := n.group0.Sync(ctx)
		if err != nil {
			return admin.Token{}, err
		}
		for id, nd := range v.Nodes {
			if nd.Name == replaces && !nd.Removed {
				old = id
			}
		}
		if old == 0 {
			return admin.Token{}, oerr.Errorf("admin.token", oerr.InvalidArgument, "replace: no node is called %q (admin info lists them)", replaces)
		}
		if err := n.canReplace(ctx, v, old); err != nil {
			return admin.Token{}, err
		}
	}
	if ttl <= 0 {
		ttl = n.cfg.Settings.TokenTTL
	}
	now := time.Now()
	t, err := cluster.NewJoinToken(ctx, n.group0, now, ttl, old)
	if err != nil {
		return admin.Token{}, err
	}
	return admin.Token{Token: t.Text(), Expires: now.Add(ttl)}, nil
}

// Speed implements admin.Node.
func (n *node) Speed(ctx context.Context, req admin.SpeedRequest) (admin.SpeedResult, error) {
	return n.transport.Speed(ctx, req)
}

// Check implements admin.Node.
func (n *node) Check(ctx context.Context, to uint32, q fabric.Question) (fabric.Answer, error) {
	return n.fabric.Check(ctx, to, q)
}
