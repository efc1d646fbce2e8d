package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

const (
	maxResponder  = 128             // READs that are answered at once, where the adapter allows it
	minRNRTimer   = 12              // 0.64 ms: what a server waits when no receive is posted, before it tries again
	arrivalLimit  = 2 * time.Second // from the answer to a GET until this side's adapter says that all of it is there
	ackTimeout    = 14              // nothing is sent from here; the attribute has to have a value
	retryCount    = 6
	receiveNumber = 1
)

// ErrDeclined: the server makes no connections, or not now.
var ErrDeclined = errors.New("the server declined to make a connection")

// Connection is a reliable connection with the server, over which it reads and writes memory of Buffers that tokens of this
// Connection name: one request at a time. It serves programs that make their own requests; Put and Get have theirs. The
// server ends one that is not used for a minute, and one over which a transfer has failed. One goroutine owns it.
type Connection struct {
	c       *Client
	rail    *adapter
	cq      *verbs.CQ
	qp      *verbs.QP
	node    ident.Node
	id      ident.ID
	waiting bool      // a receive is posted
	used    time.Time // last

	endpoint   string
	accessKey  string            // that made it
	generation int               // of the port
	nodeClass  *rdma.PathOptions // nil if the node stated none
	otherPorts int               // of the node, which a new connection may get
}

// Connect makes a connection on the primary rail. Errors: Unavailable wrapping ErrDeclined; Unavailable when there is no adapter or the server
// cannot be reached; an *Error otherwise.
func (c *Client) Connect(ctx context.Context) (*Connection, error) {
	const op = "client.Connect"
	if len(c.nodes.rails) > 1 {
		c.discover(ctx)
	}
	rail, err := c.callersRail(op, nil)
	if err != nil {
		return nil, err
	}
	var k *Connection
	err = c.withFailover(ctx, call{reads: true, onlyRail: rail}, func(ctx context.Context, q call) (err error) {
		k, err = c.connect(ctx, q)
		return err
	})
	return k, err
}

// connect makes a connection with the node and the identity of q.
func (c *Client) connect(ctx context.Context, q call) (*Connection, error) {
	k := &Connection{c: c, rail: q.link.rail, used: time.Now(), endpoint: q.node.String(), accessKey: q.identity.AccessKey}
	if err := k.make(ctx, q); err != nil {
		return nil, oerr.Wrap("client.Connect", errors.Join(err, k.Close()))
	}
	return k, nil
}

// Endpoint is the node that accepts the connection's tokens, as in NodeStatus.
func (k *Connection) Endpoint() string { return k.endpoint }

// portError marks a failure of this host's end of a connection, which says nothing about the node.
type portError struct{ error }

func (e portError) Unwrap() error { return e.error }

func (k *Connection) make(ctx context.Context, q call) error {
	a, state := k.rail, k.rail.state.Load()
	k.generation = state.generation
	port, err := a.dev.Port(a.name.Number)
	if err != nil {
		return portError{err}
	}
	gid, err := a.dev.FindGID(a.name.Number, state.gid.GID, state.gid.Type) // its index may have moved
	if err != nil {
		return portError{err}
	}
	pkeyIndex, _, err := a.dev.FindPKey(a.name.Number, k.c.cfg.PKey)
	if err != nil {
		return portError{err}
	}
	if k.cq, err = a.dev.CreateCQ(2, a.dev.NextVector()); err != nil {
		return portError{err}
	}
	if k.qp, err = a.pd.CreateQP(verbs.QPConfig{SendCQ: k.cq, RecvCQ: k.cq, SendWR: 1, RecvWR: 1, SendSGE: 1}); err != nil {
		return portError{err}
	}
	if err := k.qp.Init(verbs.InitAttr{Port: a.name.Number, PKeyIndex: pkeyIndex, Access: verbs.AccessRemoteRead | verbs.AccessRemoteWrite}); err != nil {
		return portError{err}
	}
	mine := rdma.Side{GID: state.gid.GID, QPN: k.qp.Num(), PSN: rand.Uint32() & (1<<24 - 1), MTU: port.ActiveMTU.Bytes(),
		RdAtomic: max(1, min(a.dev.Limits().MaxQPRdAtom, maxResponder))}
	if port.LinkLayer == verbs.LinkInfiniBand {
		mine.LID = port.LID
	}
	answer, err := k.c.askConnection(ctx, q, mine.Offer(), rdma.PathOptions{GRH: mine.LID != 0 && port.GRHRequired})
	if err != nil {
		return err
	}
	if err := k.enter(port, gid.Index, mine, answer.Side, answer.Path); err != nil {
		return oerr.E("client.connection", oerr.Unavailable, portError{err})
	}
	k.node, k.id = answer.Node, answer.Conn
	k.otherPorts = int(answer.Path.OtherPorts)
	return nil
}

// enter brings the queue pair into service towards the server's.
func (k *Connection) enter(port verbs.Port, gidIndex int, mine, peer rdma.Side, server rdma.PathOptions) error {
	if peer.MTU > mine.MTU || peer.RdAtomic > mine.RdAtomic {
		return fmt.Errorf("the server wants packets of %d bytes and %d READs, expected at most %d and %d", peer.MTU, peer.RdAtomic, mine.MTU, mine.RdAtomic)
	}
	state := k.rail.state.Load()
	path := verbs.Path{Port: port.Number, GIDIndex: gidIndex, DGID: peer.GID, Global: state.needsGRH() || server.GRH, DLID: peer.LID}
	class := state.class
	if server.TrafficClass != 0 || server.ServiceLevel != 0 { // a node that knows no class uses 0
		k.nodeClass, class.node = &server, &server
	}
	path = class.mark(path)
	if err := k.qp.RTR(verbs.RTRAttr{Path: path, MTU: verbs.MTUOf(peer.MTU), DestQPN: peer.QPN, RecvPSN: peer.PSN,
		MaxDestRdAtomic: uint8(mine.RdAtomic), MinRNRTimer: minRNRTimer}); err != nil {
		return err
	}
	return k.qp.RTS(verbs.RTSAttr{SendPSN: mine.PSN, Timeout: ackTimeout, RetryCount: retryCount, RNRRetry: retryCount, MaxRdAtomic: 0})
}

// askConnection asks the server, with a signature that covers the body.
func (c *Client) askConnection(ctx context.Context, q call, offer string, path rdma.PathOptions) (rdma.Answer, error) {
	const op = "client.connection"
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	sum := sha256.Sum256([]byte(offer))
	q = call{node: q.node, link: q.link, identity: q.identity, method: http.MethodPost, path: rdma.ConnectPath, body: []byte(offer), hash: hex.EncodeToString(sum[:])}
	for name, value := range path.Headers() {
		q = q.with(name, value)
	}
	r, err := c.send(ctx, q)
	if err != nil {
		return rdma.Answer{}, oerr.E(op, oerr.Unavailable, err)
	}
	defer r.Body.Close()
	switch r.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented, http.StatusServiceUnavailable:
		return rdma.Answer{}, oerr.E(op, oerr.Unavailable, fmt.Errorf("%w: %w", ErrDeclined, failure(r)))
	default:
		return rdma.Answer{}, failure(r)
	}
	text, err := io.ReadAll(io.LimitReader(r.Body, rdma.MaxConnectBody+1))
	if err != nil {
		return rdma.Answer{}, oerr.E(op, oerr.Unavailable, err)
	}
	answer, err := rdma.ParseAnswer(string(text))
	if err != nil {
		return rdma.Answer{}, oerr.E(op, oerr.Unavailable, fmt.Errorf("%w: its answer cannot be read: %w", ErrDeclined, err))
	}
	answer.Path = rdma.ParsePathOptions(r.Header)
	return answer, nil
}

// Token names n bytes of a Buffer from offset, for one request after the other. The server may read and write them until
// the Connection or the Buffer is closed. As with Buffer.Token, the Buffer loses relaxed ordering.
func (k *Connection) Token(b *Buffer, offset, n int) (string, error) {
	const op = "client.Connection.Token"
	if b.region.c.nodes != k.c.nodes {
		return "", oerr.Errorf(op, oerr.InvalidArgument, "the buffer is not registered with the connection's adapter")
	}
	if err := b.checkTransfer(op, offset, n); err != nil {
		return "", err
	}
	mr, err := b.region.export(k.rail)
	if err != nil {
		return "", oerr.Wrap(op, err)
	}
	return k.token(mr, b.start+offset, n), nil
}

func (k *Connection) token(mr *verbs.MR, offset, n int) string {
	return rdma.Token{Kind: rdma.RC, Node: k.node, Conn: k.id, Addr: mr.Addr(offset), Size: uint32(n), RKey: uint32(mr.RKey())}.String()
}

// QPN is the number of this end's queue pair.
func (k *Connection) QPN() uint32 { return k.qp.Num() }

// Expect posts the receive that the last write of a GET completes: call it before the request. Without one the server
// gives the transfer up.
func (k *Connection) Expect() error {
	if k.waiting {
		return nil
	}
	if _, err := k.qp.PostRecv(verbs.RecvWR{ID: receiveNumber}); err != nil {
		return oerr.Wrap("client.Connection.Expect", err)
	}
	k.waiting = true
	return nil
}

// Arrived waits until the adapter says that the last write of a GET is in memory, and with it all that were before, and
// returns how many bytes the server says it wrote. Call it when the answer names more than 0 bytes.
func (k *Connection) Arrived(ctx context.Context) (uint32, error) {
	const op = "client.Connection.Arrived"
	ctx, cancel := context.WithTimeout(ctx, arrivalLimit)
	defer cancel()
	var buf [1]verbs.Completion
	n, err := k.cq.Wait(ctx, buf[:])
	switch {
	case err != nil:
		return 0, oerr.Wrap(op, err)
	case n != 1 || buf[0].Err() != nil:
		return 0, oerr.E(op, oerr.Unavailable, buf[0].Err())
	case !buf[0].HasImm:
		return 0, oerr.Errorf(op, oerr.Unavailable, "a completion came that is no write with immediate data")
	}
	k.waiting = false
	return buf[0].Imm, nil
}

// Close ends the connection at once: what the server still writes lands nowhere. The server notices at its next transfer, or
// after a minute.
func (k *Connection) Close() error {
	var errs []error
	if k.qp != nil {
		errs = append(errs, k.qp.Close())
	}
	if k.cq != nil && errors.Join(errs...) == nil {
		errs = append(errs, k.cq.Close())
	}
	return errors.Join(errs...)
}
