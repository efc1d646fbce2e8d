package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/s3/rdma"
)

// dcProblem is why a link uses RC although its port has DC.
//
// DC needs the same MTU and access key at both ends, and a node port that has DC. RC needs none of
// that. So a link changes to RC when DC has failed for such a reason and RC has then worked. Its
// transfers have DC probed again in the background, and the first success changes it back.
//
// Invariant: a port that reaches no node costs no connection while DC works on another port.
// Otherwise each process of a GPU host would open sixteen at its start.
type dcProblem struct {
	cause    error // nil if the problem is only presumed, because another node has it
	retestAt time.Time
}

func (k *link) usesDC() bool { return k.rail.direct != nil && k.noDC.Load() == nil }

// avoidDC makes the link of an attempt use RC.
func (q call) avoidDC(cause error) {
	if reasonOf(cause) == reasonNoAnswer {
		cause = errOnlyRCAnswers
	}
	cause = fmt.Errorf("%s to %s: %w", q.link.rail.name, q.node, cause)
	q.link.noDC.Store(&dcProblem{cause: cause, retestAt: time.Now().Add(rememberFor)})
}

var errOnlyRCAnswers = errors.New("the port answers only over RC; compare the client's DC key with OBJ_S3_RDMA_DC_KEY")

// TransportWarning says why a port that has DC uses RC with some node, or is nil. RC takes
// connections at the node, and has no direct placement. Call it after the first transfers.
func (c *Client) TransportWarning() error {
	for _, n := range c.nodes.all() {
		for _, k := range n.links {
			if p := k.noDC.Load(); p != nil && p.cause != nil {
				return fmt.Errorf("using RC instead of DC: %w", p.cause)
			}
		}
	}
	return nil
}

// triesRCAfter reports whether RC may work where DC has failed for a reason. mayReach is false if
// the port probably reaches no node by any transport.
func (c *Client) triesRCAfter(reason string, mayReach bool) bool {
	if c.cfg.Transport == TransportDC {
		return false
	}
	switch reason {
	case reasonSelfTest, rdma.ReasonNoDevice, reasonMTU:
		return true
	case reasonNoAnswer, "port_down", "unreachable", "lid": // the node may have further ports without DC
		return mayReach
	}
	return false
}

// overBestTransport uses DC if it works, and RC otherwise. A transfer without an answer is left to
// the probe that follows it, because a silent port is likelier than another key.
func (c *Client) overBestTransport(ctx context.Context, q call, l *lease) (outcome, error) {
	if !q.link.usesDC() {
		return c.overConnection(ctx, q, l)
	}
	out, cause := c.overDC(ctx, q, l)
	if reasonOf(cause) == reasonMTU {
		out.reason = reasonMTU
	}
	if !c.triesRCAfter(out.reason, q.node.takesProbes()) {
		return out, cause
	}
	second, err := c.overConnection(ctx, q, l)
	if second.unsent && second.slowDown == nil {
		out.declined = true
		return out, nil // the first decline stands, with its body if it has one
	}
	out.discardBody()
	if second.result.RDMA {
		if cause == nil {
			cause = &railDecline{reason: out.reason}
		}
		q.avoidDC(cause)
	}
	return second, err
}

// probeBestTransport finds the transport that works on a link, and makes the link use it.
func (c *Client) probeBestTransport(ctx context.Context, q call) (*rdma.PathOptions, error) {
	if q.link.rail.direct == nil {
		return c.probeRC(ctx, q)
	}
	class, noDC := c.probeDC(ctx, q)
	reason := reasonOf(noDC)
	if d := declineIn(noDC); d != nil {
		reason = d.reason
	}
	if !c.triesRCAfter(reason, c.nodes.mayReachByRC(q.link.rail)) {
		return class, noDC
	}
	class, err := c.probeRC(ctx, q)
	if err != nil {
		return nil, betterProbeError(reason, noDC, err)
	}
	if reason == reasonNoAnswer { // the path may have recovered between the two probes
		if again, err := c.probeDC(ctx, q); err == nil {
			return again, nil
		}
	}
	q.avoidDC(noDC)
	if reason == reasonNoAnswer || reason == reasonMTU {
		c.nodes.presumeNoDC(q.link.rail)
	}
	return class, nil
}

// betterProbeError chooses what to report when both transports have failed. That is DC's error,
// unless RC should be asked again, or only RC was able to test the path.
func betterProbeError(dcReason string, overDC, overRC error) error {
	lacksDC := dcReason == reasonSelfTest || dcReason == rdma.ReasonNoDevice
	slowDown := slowDownIn(overRC)
	if worthRetrying(slowDown) || (lacksDC && (slowDown != nil || !errors.Is(overRC, ErrDeclined))) {
		return overRC
	}
	return overDC
}

// mayReachByRC reports whether a port that DC does not reach is worth a connection. Once DC has
// reached any port, the key is right, so a port that has never answered leads elsewhere.
func (s *nodeSet) mayReachByRC(rail *adapter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return rail.answered || !s.dcAnswered.Load()
}

// presumeNoDC makes a port that is not in use start with RC at all nodes, until DC passes a probe
// there. The MTU or key that differs is probably its own, and each node would fail a transfer.
func (s *nodeSet) presumeNoDC(rail *adapter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if rail.proven {
		return
	}
	for _, n := range s.mu.nodes {
		n.links[rail.index].noDC.CompareAndSwap(nil, &dcProblem{})
	}
}

// retestDCLocked probes DC in the background if the link uses RC and a retest is due. At a node
// without probes, the next transfer is the test.
func (c *Client) retestDCLocked(n *node, k *link, now time.Time) {
	s, problem := c.nodes, k.noDC.Load()
	if problem == nil || now.Before(problem.retestAt) || !n.hasAnswered() || s.ctx.Err() != nil {
		return
	}
	if !n.takesProbes() {
		k.noDC.Store(nil)
		return
	}
	k.noDC.CompareAndSwap(problem, &dcProblem{cause: problem.cause, retestAt: now.Add(rememberFor)})
	s.background.Go(func() {
		if s.refresh(k.rail).down != nil {
			return
		}
		ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
		defer cancel()
		q := call{node: n, link: k}
		err := c.withCredentials(ctx, q, func(ctx context.Context, q call) error {
			_, err := c.probeDC(ctx, q)
			return err
		})
		if declineIn(err) != nil || c.triesRCAfter(reasonOf(err), true) {
			q.avoidDC(err)
		}
	})
}
