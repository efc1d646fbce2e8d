package node

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/keys/kms"
	"objstore/node/internal/control/auditlog"
	"objstore/node/internal/health/nodereport"
	"objstore/node/internal/health/preflight"
	"objstore/node/internal/keys/sealing"
	"objstore/node/internal/membership"
	"objstore/node/internal/network/httpserver"
	"objstore/node/internal/network/rdmasetup"
	"objstore/node/internal/network/s3rdma"
)

// ports is what a node acquires before it writes to its data folders. A first start that failed on any of it later would
// leave a cluster behind, whose size cannot be changed.
type ports struct {
	addresses  cluster.Node // as other nodes reach them, with the start ID
	gossipBind string
	names      *dnscache.Cache
	internode  net.Listener
	http       *httpserver.Server
	rdma       *rdmasetup.RDMA // nil if RDMA between nodes is off
	buffers    s3rdma.Buffers
	openFiles  int // the process's limit
	registry   *prometheus.Registry
	metrics    *metrics.Metrics
	audit      *auditlog.Log
	rdmaLog    nodereport.Log
	masterKeys kms.Backend  // nil if none is configured
	nodeKey    *pki.NodeKey // the same

	clientSecret func() (string, error) // of the console's single sign-on
}

func (p *process) openPorts(ctx context.Context) (*ports, error) {
	cfg := p.cfg
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil { // Go has raised it to the hard limit
		return nil, fmt.Errorf("the limit of open files: %w", err)
	}
	o := &ports{openFiles: int(min(limit.Cur, 1<<30)), registry: prometheus.NewRegistry(), names: dnscache.New(lookupPatience)}
	var err error
	if o.metrics, err = metrics.New(o.registry, cfg.Settings.AdminRuntime); err != nil {
		return nil, err
	}
	declareSeries(o.metrics)
	files, err := preflight.ReadFiles(cfg.Settings, cfg.Dirs)
	if err != nil {
		return nil, Refused{err}
	}
	if err := sealing.SyncKeyFile(files.NodeKey); err != nil {
		return nil, Refused{err}
	}
	o.masterKeys = files.MasterKeys
	o.nodeKey = files.NodeKey
	o.clientSecret = files.ClientSecret
	if o.audit, err = auditlog.Open(cfg.Settings.AuditLog, cfg.Name, cfg.Log); err != nil {
		return nil, Refused{err}
	}
	p.onClose(o.audit.Close)
	o.registry.MustRegister(o.audit.Collectors()...)
	bind := cfg
	if err := resolveOwn(ctx, o.names, listenAddress{"--internode", &bind.Internode}, listenAddress{"--s3", &bind.S3},
		listenAddress{"--admin", &bind.Admin}, listenAddress{"--gossip", &bind.Gossip}); err != nil {
		return nil, err
	}
	if o.internode, err = net.Listen("tcp", bind.Internode); err != nil {
		return nil, Refused{fmt.Errorf("--internode: %w", err)}
	}
	p.onClose(func() error {
		_ = o.internode.Close() // its server has closed it, unless the start failed
		return nil
	})
	if o.http, err = httpserver.Listen(httpserver.Config{S3Addr: bind.S3, AdminAddr: bind.Admin, TLSCert: cfg.TLSCert, TLSKey: cfg.TLSKey,
		TrustedProxies: cfg.Settings.TrustedProxies, Version: cfg.Version, Log: cfg.Log}); err != nil {
		return nil, Refused{err}
	}
	p.drain = o.http.Shutdown
	o.gossipBind = bind.Gossip
	if err := checkGossipAddress(bind.Gossip); err != nil {
		return nil, Refused{fmt.Errorf("--gossip: %w", err)}
	}
	if err := s3rdma.CheckPorts(cfg.Settings); err != nil {
		return nil, Refused{err}
	}
	o.addresses = advertised(ctx, cfg, o.names, o.gossipBind)
	o.rdma, err = rdmasetup.Open(ctx, rdmasetup.Config{Settings: cfg.Settings, StartID: o.addresses.StartID, Host: membership.HostOf(o.addresses.Internode),
		Metrics: o.metrics, Out: cfg.Out, Log: o.rdmaLog.Tee(cfg.Log)})
	if err != nil {
		return nil, Refused{err}
	}
	p.onClose(o.rdma.Close)
	o.buffers = s3rdma.NewBuffers(cfg.Settings, o.rdma.Memory(), cfg.Log)
	p.onClose(o.buffers.Close)
	return o, nil
}

// checkGossipAddress verifies that gossip can bind addr for TCP and UDP.
func checkGossipAddress(addr string) error {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	udp, err := net.ListenPacket("udp", tcp.Addr().String())
	if err == nil {
		err = udp.Close()
	}
	return errors.Join(err, tcp.Close())
}
