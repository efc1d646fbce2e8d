package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"objstore/internal/edge/portprobe"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

const (
	// probeRetries is how often a probe is repeated after SlowDown.
	probeRetries = 4
	// maxOtherPorts bounds a probe over RC, in which each silent port of the node takes a second.
	// The next probe goes on with the remaining ports.
	maxOtherPorts = 3
)

// errNoProbes means that a probe was answered by a server that does not know probes, such as
// another store, or that a policy forbids the probe.
var errNoProbes = errors.New("the node does not support port probes")

// probe asks a node to reach a link's port with an empty transfer (docs/rdma-protocol.md#port-probes). It
// returns the node's class, or nil if that is unknown. A *railDecline means that bodies should go
// over HTTP. Any other error is what a transfer would have got.
func (c *Client) probe(ctx context.Context, n *node, k *link) (class *rdma.PathOptions, err error) {
	once := func(ctx context.Context, q call) (err error) {
		class, err = c.probeBestTransport(ctx, q)
		return err
	}
	var busy error
	_ = retrySlowDown(ctx, probeRetries, func() *Error { // after a timeout, err has the last answer
		err = c.withCredentials(ctx, call{node: n, link: k}, once)
		if err != nil && busy != nil && ctx.Err() != nil { // the node is overloaded, not dead
			err = busy
			return nil
		}
		if slowDown := slowDownIn(err); worthRetrying(slowDown) && c.nodes.needs(k.rail) {
			busy = err
			return slowDown
		}
		return nil
	})
	e, answered := errors.AsType[*Error](err)
	declined := errors.Is(err, ErrDeclined) || slowDownIn(err) != nil
	switch {
	case answered && (declined || e.Status == http.StatusNotImplemented):
		return nil, &railDecline{reason: cmp.Or(e.Reason, e.Code, noReason), cause: fmt.Errorf("%s answered %w", n.target, e)}
	case declined:
		return nil, &railDecline{reason: noReason, cause: err}
	case reasonOf(err) == reasonAddress && len(c.nodes.rails) > 1 && !k.rail.onRoute:
		k.redial() // probably a compute port, whose refusal must not fail a request
		return nil, &railDecline{reason: reasonAddress, cause: fmt.Errorf("%s answered %w", n.target, e)}
	case reasonOf(err) == reasonAddress || classify(call{}, err) == faultSilent:
		k.redial()
	case err == nil && k.dialer.leftSourceToKernel():
		k.rail.frontEnd.Store(true)
	}
	return class, err
}

// needs reports whether a rail is in use, or no other is. When many clients start together, probes
// of their other ports would only lengthen the node's queue.
func (s *nodeSet) needs(rail *adapter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return rail.proven || s.provenLocked() == 0
}

// reasonOf returns the reason in a node's error, or "".
func reasonOf(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}

// probeDC makes the link use DC if the port answers, and its MTU is not known to differ.
func (c *Client) probeDC(ctx context.Context, q call) (*rdma.PathOptions, error) {
	h, err := c.sendDCProbe(ctx, q)
	if err != nil {
		return nil, err
	}
	c.nodes.dcAnswered.Store(true)
	own := q.link.rail.state.Load().port.ActiveMTU.Bytes()
	if mtu, err := strconv.Atoi(h.Get(portprobe.HeaderMTU)); err == nil && mtu != own && c.cfg.Transport != TransportDC {
		return nil, &railDecline{reason: reasonMTU, cause: fmt.Errorf("the node's RDMA MTU is %d, and this port's is %d", mtu, own)}
	}
	q.link.noDC.Store(nil)
	if h.Get(trafficClassHeader) == "" {
		return nil, nil
	}
	return new(rdma.ParsePathOptions(h)), nil
}

func (c *Client) sendDCProbe(ctx context.Context, q call) (http.Header, error) {
	rail := q.link.rail
	if state := rail.state.Load(); state.port.LinkLayer == verbs.LinkEthernet {
		return c.sendProbe(ctx, q, state.emptyToken().String())
	}
	// On the node's fabric, this LID may belong to another host, which would acknowledge the WRITE.
	nonce := make([]byte, portprobe.NonceBytes)
	_, _ = rand.Read(nonce) // it never fails
	mem := verbs.Borrow(nonce)
	defer func() { _ = mem.Close() }() // it fails only while the memory is registered
	mr, err := rail.register(mem, 0, len(nonce), access)
	if err != nil {
		return nil, &railDecline{reason: reasonClientPort, cause: err}
	}
	defer func() { _ = mr.Close() }() // a registration that remains makes Client.Close fail
	return c.sendProbe(ctx, q, rail.token(mr, 0, len(nonce))+" "+hex.EncodeToString(nonce))
}

// probeRC makes a connection, and leaves it for the next transfer if it works. The silent port may
// be the node's, so it makes one for each of them: the node gives them out in turn.
func (c *Client) probeRC(ctx context.Context, q call) (*rdma.PathOptions, error) {
	for tried := 0; ; tried++ {
		k, err := q.link.conns.take(ctx, c, q, true)
		if err != nil {
			return nil, err
		}
		_, err = c.sendProbe(ctx, q, rdma.Token{Kind: rdma.RC, Node: k.node, Conn: k.id}.String())
		class, others := k.nodeClass, min(k.otherPorts, maxOtherPorts)
		q.link.conns.forgetDecline()
		_ = q.link.conns.put(k, err == nil) // the node has no memory key to use on it
		if reasonOf(err) != reasonNoAnswer || tried >= others {
			return class, err
		}
	}
}

// sendProbe returns the headers of a success.
func (c *Client) sendProbe(ctx context.Context, q call, body string) (http.Header, error) {
	q.method, q.path = http.MethodPost, portprobe.Path
	q.body, q.reads = []byte(body), true
	sum := sha256.Sum256(q.body)
	q.hash = hex.EncodeToString(sum[:])
	r, err := c.send(ctx, q)
	if err != nil {
		return nil, oerr.E("client.probe", oerr.Unavailable, err)
	}
	defer r.Body.Close()
	transient := r.StatusCode == http.StatusTooManyRequests ||
		(r.StatusCode >= http.StatusInternalServerError && r.StatusCode != http.StatusNotImplemented)
	switch {
	case !transient && !parseFeatures(r.Header).probes:
		q.node.limits.noProbes.set()
		return nil, errNoProbes
	case r.StatusCode != http.StatusOK:
		return nil, unlessForbidden(q.node, failure(r))
	}
	return r.Header, nil
}

// unlessForbidden leaves the verdict to the transfers if a policy forbids probes. A probe names no
// object, so that can happen although the policy allows RDMA for some objects.
func unlessForbidden(n *node, err error) error {
	if e, ok := errors.AsType[*Error](err); ok && e.Code == "AccessDenied" && e.Reason == "" {
		n.limits.noProbes.set()
		return errNoProbes
	}
	return err
}
