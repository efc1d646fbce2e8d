package httpserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin/metrics"
	"objstore/admin/server"
	"objstore/cluster"
	"objstore/console"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/internal/base/fair"
	"objstore/internal/config"
	"objstore/internal/edge/forwarded"
	"objstore/internal/edge/portprobe"
	"objstore/internal/edge/top"
	"objstore/object"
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

// Config holds what is needed to bind the ports.
type Config struct {
	S3Addr, AdminAddr string // ADDR:PORT to listen on
	TLSCert, TLSKey   string // PEM files; "" serves plain HTTP
	TrustedProxies    string // OBJ_TRUSTED_PROXIES
	Version           string // of the binary
	Log               *slog.Logger
}

// Deps holds what is needed to answer requests.
type Deps struct {
	Settings  *config.Settings
	NodeName  string
	ClusterID string
	MaxFiles  int // the process's limit of open files
	View      func() *cluster.View
	Audit     audit.Recorder
	Authority *iam.Authority
	Engine    *object.Engine
	Health    s3.Health
	Admin     server.Deps
	Prober    s3.ReplicationProber
	RDMA      rdma.Server    // nil declines S3 over RDMA
	SignOn    console.SignOn // of the console
	Metrics   *metrics.Metrics
	Top       *top.Recorder // may be nil
	Registry  prometheus.Gatherer
	Fatal     func(error) // called when a listener fails; must not block
}

// Server is the S3 server and the admin server of a node.
type Server struct {
	cfg                       Config
	certificate               *certificate // nil without TLS
	proxies                   *forwarded.Proxies
	s3Listener, adminListener net.Listener
	s3Server, adminServer     *http.Server // nil until Start
	s3Handler                 http.Handler // likewise
	unsent                    *fair.Pool   // bytes that responses on both ports may have waiting for fast clients
	idleTimeout               time.Duration
	serving                   sync.WaitGroup
}

// Listen loads the TLS certificate and binds both ports. Connections wait until Start. Every error names the flag to correct.
func Listen(cfg Config) (*Server, error) {
	trusted, err := config.ParseProxies(cfg.TrustedProxies)
	if err != nil {
		return nil, fmt.Errorf("OBJ_TRUSTED_PROXIES: %w", err)
	}
	s := &Server{cfg: cfg, proxies: forwarded.New(trusted)}
	if s.s3Listener, err = net.Listen("tcp", cfg.S3Addr); err != nil {
		return nil, fmt.Errorf("--s3: %w", err)
	}
	if s.adminListener, err = net.Listen("tcp", cfg.AdminAddr); err != nil {
		return nil, errors.Join(fmt.Errorf("--admin: %w", err), s.s3Listener.Close())
	}
	if cfg.TLSCert != "" {
		s.certificate = &certificate{certFile: cfg.TLSCert, keyFile: cfg.TLSKey, log: cfg.Log}
		if err := s.certificate.load(); err != nil {
			return nil, errors.Join(fmt.Errorf("--tls-cert and --tls-key: %w", err), s.s3Listener.Close(), s.adminListener.Close())
		}
	}
	return s, nil
}

// Scheme returns the URL prefix of both ports: "http://" or "https://".
func (s *Server) Scheme() string {
	if s.certificate != nil {
		return "https://"
	}
	return "http://"
}

// ProxyWarnings returns the peers whose requests a policy condition could not judge properly.
// It may be called at any time, from any goroutine.
func (s *Server) ProxyWarnings() []forwarded.Warning { return s.proxies.Warnings() }

// S3Handler returns the handler of the S3 port, for requests within the process. Call it after Start.
func (s *Server) S3Handler() http.Handler { return s.s3Handler }

// Start builds the handlers and serves both ports in the background.
func (s *Server) Start(d Deps) error {
	set := d.Settings
	access := newFailureLog(s.cfg.Log)
	if set.AccessLog {
		access = s.cfg.Log
	}
	h, err := s3.New(s3.Config{Region: set.Region(), Domain: set.S3Domain, HostID: d.NodeName, MaxRequests: set.MaxRequests, IdleTimeout: set.IdleTimeout, FastETag: set.S3ETag == "fast",
		ClusterID: d.ClusterID, AnyRegion: set.S3Region == "", SigV2: set.S3SigV2, RelaxedV4: true, LifecycleDay: set.LifecycleDay, LifecycleCacheBytes: set.MemoryLimitBytes / 8,
		RDMA:        rdma.Config{Off: set.S3RDMA == "off", DeclineOK: set.S3RDMADecline == "ok", ClientTimeout: set.S3RDMAClientTimeout},
		MemoryBytes: set.RequestBudgetBytes()},
		s3.Deps{Engine: d.Engine, Authority: d.Authority, Audit: d.Audit, Health: d.Health,
			Logger: access, Metrics: s3Metrics{d.Metrics}, RDMA: d.RDMA, ObserveRDMA: d.Metrics.S3RDMA, ObserveStart: d.Metrics.S3Begin, KeyGrants: d.Authority,
			Targets: d.Authority, Replication: d.Prober, Top: d.Top})
	if err != nil {
		return err
	}
	s.s3Handler = h
	verifier, err := auth.New(auth.Config{Region: set.Region(), AnyRegion: set.S3Region == "", RelaxedV4: true, Identify: d.Authority.Identify})
	if err != nil {
		return err
	}
	a, err := server.New(server.Config{Authorize: whileServing(d.Health, adminGuard{verifier, d.Authority}.authorize), Audit: d.Audit,
		Metrics: d.Registry, Settings: set, Pprof: set.AdminRuntime}, d.Admin)
	if err != nil {
		return err
	}
	if a, err = s.withConsole(&d, a, h); err != nil {
		return err
	}
	s.unsent, s.idleTimeout = fair.New(set.GetBufferBytes), set.IdleTimeout
	s3Conns := min(d.MaxFiles/s3FileShare, set.MaxS3Connections())
	s.s3Server = s.serve(s.s3Listener, h, s3Conns, s3.ConfigureServer, d.Fatal)
	s.adminServer = s.serve(s.adminListener, a, min(d.MaxFiles/adminFileShare, maxAdminConns), func(srv *http.Server) {
		srv.ReadHeaderTimeout, srv.IdleTimeout = headerTimeout, keepAlive
		srv.ReadTimeout, srv.WriteTimeout = adminTime, adminTime
	}, d.Fatal)
	return nil
}

// Shutdown closes both ports and waits for requests in flight. When ctx ends, it closes their connections.
// It may be called without Start, and more than once.
func (s *Server) Shutdown(ctx context.Context) error {
	var errs []error
	for _, srv := range []*http.Server{s.s3Server, s.adminServer} {
		if srv != nil && srv.Shutdown(ctx) != nil {
			errs = append(errs, srv.Close())
		}
	}
	s.serving.Wait()
	_, _ = s.s3Listener.Close(), s.adminListener.Close() // already closed if they were served
	return errors.Join(errs...)
}

// Of the files that the process may have open, the connections of one listener take 1/share at most. The
// rest is for drives, metadata and other nodes: a store that can open no file stands still.
const (
	s3FileShare    = 2
	adminFileShare = 16
)

// maxAdminConns bounds the memory that connections take for their buffers and headers.
const maxAdminConns = 1024

func (s *Server) serve(l net.Listener, h http.Handler, connections int, limits func(*http.Server), fatal func(error)) *http.Server {
	srv := &http.Server{Handler: s.proxies.Handler(h), MaxHeaderBytes: s3.MaxHeaderBytes, ErrorLog: slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug)}
	limits(srv)
	trackRequests(srv)
	paceResponses(srv)
	l = newFairListener(newLingerListener(l, s.unsent, s.idleTimeout), connections, s.cfg.Log)
	l = limitHeaders(srv, s.certificate.wrap(l))
	s.serving.Go(func() {
		if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			fatal(err)
		}
	})
	return srv
}

// s3Metrics counts requests.
type s3Metrics struct{ m *metrics.Metrics }

// ObserveRequest implements s3.Metrics.
func (s s3Metrics) ObserveRequest(op string, status int, code string, in, out int64, d time.Duration) {
	switch {
	case op == portprobe.Op: // most of them fail, so they would distort error rates and latencies
	case status == http.StatusServiceUnavailable && code == apierr.SlowDown.String():
		s.m.S3SlowDown(op, in, out, d)
	default:
		s.m.S3(op, status, in, out, d)
	}
	s.m.S3End()
}

// ObserveClientFault takes the place of ObserveRequest for a failure that a client can cause.
func (s s3Metrics) ObserveClientFault(op string, status int, in, out int64, d time.Duration) {
	s.m.S3ClientFault(op, status, in, out, d)
	s.m.S3End()
}

// ObserveBatchEntries implements s3.Metrics.
func (s s3Metrics) ObserveBatchEntries(status, n int) { s.m.S3BatchEntries(status, n) }

// ObserveRepeatedWrite implements s3.Metrics.
func (s s3Metrics) ObserveRepeatedWrite(op string) { s.m.S3RepeatedWrite(op) }
