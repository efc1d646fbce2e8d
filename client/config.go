package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
	"objstore/s3/rdma"
)

const (
	defaultKey     = 0xffeeddcc       // DC access key of every known server
	defaultRegion  = "us-east-1"      //
	requestTimeout = 10 * time.Second // of a request for a connection
	httpTimeout    = 5 * time.Minute  // of a request that moves no object data
	connectTimeout = 5 * time.Second
	maxErrorBody   = 64 << 10 // bytes of an error's XML that are read
	idleConns      = 256
)

// DefaultTimeout is the default of Config.Timeout.
const DefaultTimeout = 10 * time.Minute

var errSwitchedOff = errors.New("switched off")

// Config says where the nodes are and which adapter to use.
type Config struct {
	Endpoint  string // [http[s]://]HOST:PORT, or several nodes of one cluster separated by commas
	Region    string // "" is us-east-1
	AccessKey string
	SecretKey string

	// ClusterURL is another URL that must lead to the cluster of Endpoint, such as a load balancer's. It gets
	// no S3 requests. If it or any node states another cluster, calls fail with ErrClusterMismatch.
	ClusterURL string

	HTTPOnly    bool       // never ask for RDMA
	SignPayload bool       // sign bodies that go over HTTP with their SHA-256, as SDKs do without TLS
	Transport   Transport  // of RDMA; 0 is DC where it works, connections otherwise
	Device      string     // adapter, such as mlx5_0; see Adapters
	Port        int        // of the adapter; 0 picks by the route
	Address     netip.Addr // picks the GID, and the source of HTTP connections; the zero Addr picks by the route
	DCKey       uint64     // DC access key, which servers have to share; 0 is 0xffeeddcc

	// Adapters lists the ports to spread transfers over, as DEVICE[:PORT][@ADDRESS] separated by commas. "" is all ports that
	// reach the nodes. With Device, Port or Address instead, the client uses only one: the best match for the route to Endpoint.
	Adapters string

	TrafficClass *uint8 // DSCP×4, plus 2 for ECN; nil is the nodes' class, or else the host's (see Client.ClassWarning)
	ServiceLevel *uint8 // 0 to 15; nil is the nodes' level, or else the priority of the traffic class
	PKey         uint16 // InfiniBand partition; 0 is the port's first full membership

	// StrictOrdering registers memory without relaxed PCIe ordering. By default the client uses relaxed ordering, which is
	// much faster on some hosts, whenever the nodes can prove that their writes are in memory.
	StrictOrdering bool

	// Timeout limits one request of Put, Get or UploadPart, including its time in the server's queue: 10 s to 24 h. 0 is
	// DefaultTimeout. Use the context for a shorter limit.
	Timeout time.Duration
	// Retries is how often a transfer is repeated after 503 SlowDown, first over RDMA and then over HTTP. 0 is 8; negative is never.
	// Before that, it moves on to as many untried healthy nodes without a pause.
	Retries int
	// FastETag lets the server skip the MD5 in Put and PutPart. Bodies above 8 KiB then get a random ETag, and their
	// CRC64NVME is still verified. Other stores ignore this.
	FastETag bool
	// SmallPutsOverRDMA makes a Put of up to 8 KiB ask for RDMA too. By default it goes in the HTTP body
	// if the cluster has write IDs, which saves a round trip.
	SmallPutsOverRDMA bool

	// AllAddresses treats each address of an endpoint's name as a node, and looks the name up again
	// every 30 s. Certificates are still checked against the name.
	AllAddresses bool
	// RepeatWrites repeats a Put or Delete on another node even if the first attempt's outcome is
	// unknown and no write ID protects it, as on another S3 store. That attempt may then
	// take effect after the call has succeeded, and undo a later write of the key or add a version.
	// Set it if each key is written only once.
	RepeatWrites bool

	// OnlyObjstore offers RDMA only to nodes that have answered as objstore. Others get HTTP.
	OnlyObjstore bool
	// RootCAs verify the nodes' certificates. nil is the system's.
	RootCAs *x509.CertPool
	// TLS configures HTTPS connections in place of RootCAs, for example to pin a certificate. It may be nil.
	TLS *tls.Config

	SessionToken string            // of a temporary AccessKey
	Credentials  *CredentialSource // instead of AccessKey, SecretKey and SessionToken
	WebIdentity  *WebIdentity      // instead of all those; without any, it is read from the environment

	Encryption *Encryption // nil is the bucket's default; see also Client.WithEncryption
}

// Transport is the way that servers reach a client's memory.
type Transport uint8

// The transports.
const (
	TransportAny Transport = iota
	TransportDC            // through a DC target: ConnectX-5 or later on both sides; every server that takes tokens knows it
	TransportRC            // over reliable connections, which any adapter has and only objstore knows
)

func (t Transport) String() string { return [...]string{"any", "DC", "RC"}[min(t, TransportRC)] }

// Client speaks to the nodes of one cluster through the adapters of its host.
type Client struct {
	cfg         Config
	headers     *[]sigv4.Header // see WithHeader; a pointer keeps Client comparable
	credentials *sigv4.Source
	nodes       *nodeSet
	noRDMA      error // why it has no rails, or does not use them
	unopened    error // why ports are not among the rails
	ordering    *ordering
	spares      *spareKeys
	hugePages   *hugePageAdvisor
}

// New makes a client. That RDMA cannot be used is no error: NoRDMA tells.
func New(cfg Config) (*Client, error) {
	const op = "client.New"
	if cfg.Region == "" {
		cfg.Region = defaultRegion
	}
	if cfg.DCKey == 0 {
		cfg.DCKey = defaultKey
	}
	cfg.Timeout, cfg.Retries = cmp.Or(cfg.Timeout, DefaultTimeout), cmp.Or(cfg.Retries, defaultRetries)
	if cfg.Timeout < rdma.MinTimeout || cfg.Timeout > rdma.MaxTimeout {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "timeout %s, expected 10s to 24h", cfg.Timeout)
	}
	if level := orAuto(cfg.ServiceLevel); level > maxServiceLevel {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "service level %d, expected 0 to %d", level, maxServiceLevel)
	}
	endpoints, err := parseEndpoints(cfg.Endpoint)
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	var reference *url.URL
	if cfg.ClusterURL != "" {
		if reference, err = parseEndpoint(cfg.ClusterURL); err != nil {
			return nil, oerr.E(op, oerr.InvalidArgument, err)
		}
	}
	if cfg.Transport > TransportRC {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "transport %d, expected any, DC or RC", cfg.Transport)
	}
	if err := cfg.Encryption.validate(endpoints); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	names, err := cfg.portNames()
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	c := &Client{cfg: cfg, spares: &spareKeys{regions: map[*region]struct{}{}}}
	c.hugePages = &hugePageAdvisor{}
	c.ordering = &ordering{off: cfg.StrictOrdering}
	if c.credentials, err = c.newSource(); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	var rails []*adapter
	if cfg.HTTPOnly {
		c.noRDMA = errSwitchedOff
	} else {
		var unopened []error
		rails, unopened, c.noRDMA = openRails(context.Background(), cfg, names, endpoints)
		c.unopened = errors.Join(unopened...)
	}
	var lookup lookupFunc
	if cfg.AllAddresses {
		lookup = net.DefaultResolver.LookupNetIP
	}
	c.nodes = newNodeSet(endpoints, lookup, rails, cfg.tlsConfig())
	c.nodes.compareClusters(reference)
	return c, nil
}

// Transport is how servers reach this client's memory: TransportDC, TransportRC, or TransportAny when they do not.
// It is TransportDC as long as any node may use DC on the primary rail.
func (c *Client) Transport() Transport {
	switch rail := c.nodes.primary(); {
	case rail == nil:
		return TransportAny
	case !slices.ContainsFunc(c.nodes.all(), func(n *node) bool { return n.links[rail.index].usesDC() }):
		return TransportRC
	}
	return TransportDC
}

// NoRDMA says why requests go over HTTP; nil when they may go over RDMA. While every port is down or
// has failed its probe, it names each port and the reason.
func (c *Client) NoRDMA() error {
	if c.noRDMA != nil {
		return c.noRDMA
	}
	return c.portFailures()
}

// OverHTTP is this client, with its connections, adapter and buffers, but its requests go over HTTP. It is not closed.
func (c *Client) OverHTTP() *Client {
	h := *c
	h.cfg.HTTPOnly, h.noRDMA = true, errSwitchedOff
	return &h
}

// Adapter names the primary rail, "" when there is none. Rails lists all. The primary rail is the best
// match for the route among the ports that have answered a probe, so it can change at the first use.
func (c *Client) Adapter() string {
	rail := c.nodes.primary()
	if rail == nil {
		return ""
	}
	return rail.String()
}

// Close closes the adapters. All buffers are closed before.
func (c *Client) Close() error {
	c.credentials.Close()
	err := c.nodes.close()
	for _, rail := range c.nodes.rails {
		err = errors.Join(err, rail.close())
	}
	if err != nil {
		return fmt.Errorf("client.Close: %w", err)
	}
	return nil
}

func (c *Config) tlsConfig() *tls.Config {
	if c.TLS != nil {
		return c.TLS
	}
	return &tls.Config{RootCAs: c.RootCAs}
}
