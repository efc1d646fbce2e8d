package rdma

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"net/http"
	"strings"
	"time"

	"objstore/internal/edge/forwarded"
	"objstore/internal/ident"
)

// ConnectPath is where connections are asked for, with POST and a signature that covers the body: an Offer. The answer's
// body is an Answer. (docs/rdma-protocol.md#rc-connections)
const ConnectPath = "/-/rdma/connect"

// MaxConnectBody bounds both bodies, in bytes.
const MaxConnectBody = 256

// ConnectionIdle is how long a connection may be unused before the server ends it.
const ConnectionIdle = 60 * time.Second

// OpConnect is the label of the metric for making a connection.
const OpConnect = "RDMAConnect"

// Lengths in bytes.
const (
	sideLen   = 32 + 1 + 4 + 1 + 6 + 1 + 6 + 1 + 4 + 1 + 2 // gid32:lid4:qpn6:psn6:mtu4:rd2
	offerLen  = len(rcPrefix) + 1 + sideLen
	answerLen = len(rcPrefix) + 1 + 8 + 1 + 32 + 1 + sideLen
	minQPN    = 2 // 0 and 1 are every port's own
	minMTU    = 256
	maxMTU    = 4096
)

// Side is one end of a connection.
type Side struct {
	GID      [16]byte // in network order; ::ffff:a.b.c.d on RoCE v2 over IPv4
	LID      uint16   // on InfiniBand; 0 is Ethernet
	QPN      uint32   // number of the queue pair, 24 bits
	PSN      uint32   // of the first packet that this end sends, 24 bits
	MTU      int      // bytes: 256, 512, 1024, 2048 or 4096; in an Answer the one to use
	RdAtomic int      // an Offer's: READs that the client answers at once; an Answer's: READs that the server has outstanding
}

// Answer is what the server says of a connection that it made.
type Answer struct {
	Node ident.Node  // that has it
	Conn ident.ID    // random
	Side Side        // the server's
	Path PathOptions // sent in headers, not in the body
}

// ConnectRequest asks for a connection. The signature has been verified.
type ConnectRequest struct {
	Side      Side   // the client's
	Remote    string // address and port of the HTTP connection's other end: the client's GID must be there too
	Proxied   bool   // the headers or OBJ_TRUSTED_PROXIES say that a proxy is at that end
	AccessKey string // who signed
	GRH       bool   // the client's InfiniBand port requires a global route header

	Networks *Networks // as in Transfer
}

// Offer is the body of a connect request.
func (s Side) Offer() string { return rcPrefix + ":" + s.text() }

func (s Side) text() string {
	return fmt.Sprintf("%x:%04x:%06x:%06x:%04x:%02x", s.GID, s.LID, s.QPN, s.PSN, s.MTU, s.RdAtomic)
}

// String is the body of the answer to a connect request.
func (a Answer) String() string {
	return fmt.Sprintf("%s:%08x:%s:%s", rcPrefix, uint32(a.Node), a.Conn, a.Side.text())
}

// ParseOffer reads the body of a connect request.
func ParseOffer(s string) (Side, error) {
	f, err := connectFields(s, offerLen)
	if err != nil {
		return Side{}, err
	}
	return f.side()
}

// ParseAnswer reads the body of its answer.
func ParseAnswer(s string) (Answer, error) {
	f, err := connectFields(s, answerLen)
	if err != nil {
		return Answer{}, err
	}
	a := Answer{Node: ident.Node(f.hex("node", 8))}
	f.bytes("connection", a.Conn[:])
	if a.Side, err = f.side(); err != nil {
		return Answer{}, err
	}
	if a.Node == 0 || a.Conn.IsZero() {
		return Answer{}, errors.New("read a zero node or connection")
	}
	return a, nil
}

func connectFields(s string, length int) (*fields, error) {
	if len(s) != length {
		return nil, fmt.Errorf("read %d bytes, expected %d", len(s), length)
	}
	rest, ok := strings.CutPrefix(s, rcPrefix+":")
	if !ok {
		return nil, fmt.Errorf("expected %q at the beginning", rcPrefix+":")
	}
	return &fields{s: rest}, nil
}

func (f *fields) side() (Side, error) {
	var s Side
	f.bytes("GID", s.GID[:])
	s.LID, s.QPN, s.PSN = uint16(f.hex("LID", 4)), uint32(f.hex("QP number", 6)), uint32(f.hex("PSN", 6))
	s.MTU, s.RdAtomic = int(f.hex("MTU", 4)), int(f.hex("READs", 2))
	switch {
	case f.err != nil:
		return Side{}, f.err
	case s.GID == [16]byte{}:
		return Side{}, errors.New("GID: read zero")
	case s.QPN < minQPN:
		return Side{}, fmt.Errorf("QP number: read %d, expected at least %d", s.QPN, minQPN)
	case s.MTU < minMTU || s.MTU > maxMTU || bits.OnesCount(uint(s.MTU)) != 1:
		return Side{}, fmt.Errorf("MTU: read %d bytes, expected a power of two from %d to %d", s.MTU, minMTU, maxMTU)
	case s.RdAtomic == 0:
		return Side{}, errors.New("READs: read 0, expected at least 1")
	}
	return s, nil
}

// Connect judges a request for a connection and has it made. Its verdict is Served with the answer; or Malformed, Declined or
// Denied. It counts all of them.
func (g *Gate) Connect(ctx context.Context, h http.Header, body, remote, accessKey string) (Answer, Verdict) {
	return g.ConnectWithin(ctx, h, body, remote, accessKey, nil)
}

// ConnectWithin is Connect for a signer whose memory must be in networks, unless that is nil.
func (g *Gate) ConnectWithin(ctx context.Context, h http.Header, body, remote, accessKey string, networks *Networks) (Answer, Verdict) {
	a, v := g.connect(ctx, body, ConnectRequest{Remote: remote, Proxied: forwarded.ThroughProxy(ctx, h),
		AccessKey: accessKey, GRH: ParsePathOptions(h).GRH, Networks: networks})
	g.observe(OpConnect, v.Outcome, v.Reason)
	return a, v
}

func (g *Gate) connect(ctx context.Context, body string, r ConnectRequest) (Answer, Verdict) {
	var err error
	r.Side, err = ParseOffer(body)
	switch {
	case err != nil:
		return Answer{}, Verdict{Outcome: Malformed, Reason: ReasonToken, Err: err}
	case g.cfg.Off:
		return Answer{}, decline(ReasonOff, nil)
	case g.server == nil:
		return Answer{}, decline(ReasonNoDevice, nil)
	}
	a, err := g.server.Connect(ctx, &r)
	if err != nil {
		return Answer{}, refused(err)
	}
	return a, Verdict{Outcome: Served}
}
