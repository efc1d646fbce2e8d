package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"golang.org/x/sys/unix"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/s3"
	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/rdma"
)

// Limits of the admin port; the S3 port has its own (s3.ConfigureServer).
const (
	headerTimeout = 30 * time.Second // from a request's first byte to the end of its head
	keepAlive     = 2 * time.Minute  // an idle client connection
	adminTime     = 3 * time.Minute  // from the head to the end of the answer; a profile takes two
)

// startEdges opens the S3 and the admin port.
func (n *node) startEdges(ctx context.Context) error {
	s := n.cfg.Settings
	overRDMA, err := n.startClientRDMA(ctx)
	if err != nil {
		return err
	}
	var access *slog.Logger
	if s.AccessLog {
		access = n.cfg.Log
	}
	h, err := s3.New(s3.Config{Region: s.Region(), Domain: s.S3Domain, HostID: n.cfg.Name, MaxRequests: s.MaxRequests, IdleTimeout: s.IdleTimeout, FastETag: s.S3ETag == "fast",
		AnyRegion: s.S3Region == "", SigV2: s.S3SigV2, RelaxedV4: true,
		RDMA: rdma.Config{Off: s.S3RDMA == "off", DeclineOK: s.S3RDMADecline == "ok", ClientTimeout: s.S3RDMAClientTimeout}},
		s3.Deps{Buckets: n.engine, Objects: n.engine, Uploads: n.engine, Parts: n.engine, Credentials: n.credential, Health: n,
			Logger: access, Metrics: s3Metrics{n.metrics}, RDMA: overRDMA, ObserveRDMA: n.metrics.S3RDMA})
	if err != nil {
		return err
	}
	verifier, err := auth.New(auth.Config{Region: s.Region(), AnyRegion: s.S3Region == "", RelaxedV4: true, Lookup: n.credential})
	if err != nil {
		return err
	}
	a, err := admin.New(admin.Config{Authenticate: func(r *http.Request) error { return n.authenticate(verifier, r) },
		Metrics: n.registry, Settings: s, Pprof: s.AdminRuntime}, n)
	if err != nil {
		return err
	}
	// For commands that are given only the folder.
	for _, d := range n.folders.drives {
		if err := writeState(d.dir, endpointsFile, endpoints{S3: n.scheme() + n.me.S3, Admin: n.scheme() + n.me.Admin}); err != nil {
			n.cfg.Log.Warn("cannot save the node's addresses; commands that use this folder need --endpoint", "folder", d.dir, "error", err)
		}
	}
	files, err := maxFiles()
	if err != nil {
		return err
	}
	n.s3Server = n.serveHTTP("s3", h, files/s3FileShare, s3.ConfigureServer)
	n.adminServer = n.serveHTTP("admin", a, files/adminFileShare, func(srv *http.Server) {
		srv.ReadHeaderTimeout, srv.IdleTimeout = headerTimeout, keepAlive
		srv.ReadTimeout, srv.WriteTimeout = adminTime, adminTime
	})
	return nil
}

// Of the files that the process may have open, the connections of one listener take 1/share at most; others wait to be accepted. The
// rest is for drives, metadata and other nodes: a store that can open no file stands still.
const (
	s3FileShare    = 2
	adminFileShare = 16
)

// maxFiles is how many files this process may have open. Go has raised it to the hard limit.
func maxFiles() (int, error) {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return 0, fmt.Errorf("the limit of open files: %w", err)
	}
	return int(min(l.Cur, 1<<30)), nil
}

func (n *node) serveHTTP(listener string, h http.Handler, connections int, limits func(*http.Server)) *http.Server {
	srv := &http.Server{Handler: h, MaxHeaderBytes: s3.MaxHeaderBytes, ErrorLog: slog.NewLogLogger(n.cfg.Log.Handler(), slog.LevelDebug)}
	limits(srv)
	l := n.certificate.wrap(limitListener(newLingerListener(n.listeners[listener]), connections))
	n.wg.Go(func() {
		if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			n.fatal(err)
		}
	})
	return srv
}

// authenticate lets the root credential in.
func (n *node) authenticate(v *auth.Verifier, r *http.Request) error {
	q, err := auth.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return oerr.E("admin.auth", oerr.InvalidArgument, err)
	}
	g, err := v.Verify(r.Context(), r, r.URL.EscapedPath(), q)
	if err != nil {
		kind := oerr.PermissionDenied
		var ae *apierr.Error
		if errors.As(err, &ae) && ae.Code == apierr.ServiceUnavailable {
			kind = oerr.Unavailable
		}
		return oerr.E("admin.auth", kind, err)
	}
	if g.Presigned { // it was made for whoever has the URL, who is no administrator
		return oerr.Errorf("admin.auth", oerr.PermissionDenied, "a presigned URL may not administer")
	}
	if c := n.group0.View().Keys[g.AccessKey]; c == nil || !c.Root {
		return oerr.Errorf("admin.auth", oerr.PermissionDenied, "only the root credential may administer")
	}
	return nil
}

// s3Metrics counts requests.
type s3Metrics struct{ m *admin.Metrics }

// ObserveRequest implements s3.Metrics.
func (s s3Metrics) ObserveRequest(op string, status int, _ string, in, out int64, d time.Duration) {
	s.m.S3(op, status, in, out, d)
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
