package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/parse"
	"objstore/internal/sigv4"
	"objstore/internal/verbs"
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

// Config says where the server is and which adapter to use.
type Config struct {
	Endpoint  string // [http[s]://]HOST:PORT
	Region    string // "" is us-east-1
	AccessKey string
	SecretKey string

	HTTPOnly    bool       // never ask for RDMA
	SignPayload bool       // sign bodies that go over HTTP with their SHA-256, as SDKs do without TLS
	Transport   Transport  // of RDMA; 0 is DC where both sides have it, connections otherwise
	Device      string     // adapter, such as mlx5_0; "" picks by the route to Endpoint
	Port        int        // of the adapter; 0 picks by the route
	Address     netip.Addr // picks the GID, and the source of HTTP connections; the zero Addr picks by the route
	DCKey       uint64     // DC access key, which servers have to share; 0 is 0xffeeddcc

	TrafficClass *uint8 // DSCP×4, plus 2 for ECN; nil is the host's lossless class (see Client.ClassWarning)
	ServiceLevel *uint8 // 0 to 15; nil is the priority of the traffic class
	PKey         uint16 // InfiniBand partition; 0 is the port's first full membership

	// Timeout limits one request of Put, Get or UploadPart, including its time in the server's queue: 10 s to 24 h. 0 is
	// DefaultTimeout. Use the context for a shorter limit.
	Timeout time.Duration
	// Retries is how often a transfer is repeated after 503 SlowDown, first over RDMA and then over HTTP. 0 is 8; negative is never.
	Retries int
	// FastETag lets the server skip the MD5 in Put and PutPart. Bodies above 8 KiB then get a random ETag, and their
	// CRC64NVME is still verified. An older objstore ignores this.
	FastETag bool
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

// Client speaks to one server.
type Client struct {
	cfg     Config
	base    *url.URL
	signer  *sigv4.Signer
	http    *http.Client
	adapter *adapter     // nil: HTTP only
	noRDMA  error        // why
	conns   *connections // for RC
	server  *serverLimits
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
	if endpoint, err := parse.Endpoint("9000")(cfg.Endpoint); err == nil { // otherwise it must be a URL as it stands
		cfg.Endpoint = endpoint
	}
	base, err := url.Parse(cfg.Endpoint)
	if err != nil || base.Host == "" || base.Scheme != "http" && base.Scheme != "https" || strings.Trim(base.Path, "/") != "" {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "endpoint %q, expected http://HOST:PORT", cfg.Endpoint)
	}
	if cfg.Transport > TransportRC {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "transport %d, expected any, DC or RC", cfg.Transport)
	}
	if cfg.AccessKey == "" || cfg.SecretKey == "" {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "an access key and a secret key are required")
	}
	c := &Client{cfg: cfg, base: base, server: &serverLimits{}, signer: sigv4.New(cfg.AccessKey, cfg.SecretKey, cfg.Region, "s3")}
	if cfg.HTTPOnly {
		c.noRDMA = errSwitchedOff
	} else if c.adapter, err = openAdapter(context.Background(), cfg, base); err != nil {
		c.noRDMA = err
	}
	c.conns = newConnections(c)
	d := &dialer{}
	if c.adapter != nil && c.adapter.port.LinkLayer == verbs.LinkEthernet {
		d.rdmaSource = &net.TCPAddr{IP: c.adapter.gid.GID.Addr().AsSlice()}
	}
	c.http = &http.Client{Transport: &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: idleConns, DialContext: d.dial}}
	return c, nil
}

// Transport is how servers reach this client's memory: TransportDC, TransportRC, or TransportAny when they do not.
func (c *Client) Transport() Transport {
	switch {
	case c.adapter == nil:
		return TransportAny
	case c.adapter.dct == nil || c.server.noDC.isSet():
		return TransportRC
	}
	return TransportDC
}

// NoRDMA says why requests go over HTTP; nil when they may go over RDMA.
func (c *Client) NoRDMA() error { return c.noRDMA }

// OverHTTP is this client, with its connections, adapter and buffers, but its requests go over HTTP. It is not closed.
func (c *Client) OverHTTP() *Client {
	h := *c
	h.cfg.HTTPOnly, h.noRDMA = true, errSwitchedOff
	return &h
}

// Adapter names the adapter in use, "" when there is none.
func (c *Client) Adapter() string {
	if c.adapter == nil {
		return ""
	}
	a := c.adapter
	return fmt.Sprintf("%s port %d, %s, RDMA MTU %d", a.device.Name, a.port.Number, a.gid.GID.Addr(), a.port.ActiveMTU.Bytes())
}

// Close closes the adapter. All buffers are closed before.
func (c *Client) Close() error {
	c.http.CloseIdleConnections()
	if c.adapter == nil {
		return nil
	}
	if err := errors.Join(c.conns.close(), c.adapter.close()); err != nil {
		return fmt.Errorf("client.Close: %w", err)
	}
	return nil
}
