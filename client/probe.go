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

	"objstore/internal/edge/portprobe"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

// probeRetries is how often a probe is repeated after SlowDown.
const probeRetries = 4

// errNoProbes means that a probe was answered by a server that does not know probes, such as a node
// that has been rolled back, or that a policy forbids the probe.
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

// probeBestTransport chooses between DC and RC as overBestTransport does.
func (c *Client) probeBestTransport(ctx context.Context, q call) (*rdma.PathOptions, error) {
	if !q.link.usesDC() {
		return c.probeRC(ctx, q)
	}
	class, noDC := c.probeDC(ctx, q)
	if !c.triesRCAfter(reasonOf(noDC)) {
		return class, noDC
	}
	class, err := c.probeRC(ctx, q)
	if errors.Is(err, ErrDeclined) && slowDownIn(err) == nil {
		return nil, noDC
	}
	if err == nil {
		q.link.noDC.set()
	}
	return class, err
}

func (c *Client) probeDC(ctx context.Context, q call) (*rdma.PathOptions, error) {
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

// probeRC makes a connection, and leaves it for the next transfer if it works.
func (c *Client) probeRC(ctx context.Context, q call) (*rdma.PathOptions, error) {
	k, err := q.link.conns.take(ctx, c, q, true)
	if err != nil {
		return nil, err
	}
	_, err = c.sendProbe(ctx, q, rdma.Token{Kind: rdma.RC, Node: k.node, Conn: k.id}.String())
	q.link.conns.forgetDecline()
	_ = q.link.conns.put(k, err == nil) // the node has no memory key to use on it
	return k.nodeClass, err
}

func (c *Client) sendProbe(ctx context.Context, q call, body string) (*rdma.PathOptions, error) {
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
	case r.Header.Get(trafficClassHeader) == "":
		return nil, nil
	}
	return new(rdma.ParsePathOptions(r.Header)), nil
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
