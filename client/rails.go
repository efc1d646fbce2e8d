package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"objstore/s3/rdma"
)

// RailStatus is what a Client has seen of one RDMA port of its host.
type RailStatus struct {
	Adapter   string `json:"adapter"`  // as in Client.Adapter
	Mbps      int    `json:"mbps"`     // the port's rate in Mbit/s; 0 if unknown
	Bytes     int64  `json:"bytes"`    // moved over RDMA
	Failures  int64  `json:"failures"` // probes and transfers that failed or were declined, possibly because of it
	Avoided   bool   `json:"avoided"`  // for all nodes, because it is down, or probes or transfers fail on it
	LastError string `json:"last_error,omitempty"`
}

// Rails reports on each port that the client has opened, the primary one first.
func (c *Client) Rails() []RailStatus {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	var all []RailStatus
	for _, a := range c.nodes.rails {
		status := RailStatus{Adapter: a.String(), Mbps: a.mbps(), Bytes: a.bytes.Load(), Failures: a.failures,
			Avoided: a.health.backoff > 0 || a.probes.failure != nil, LastError: a.lastError}
		if down := a.state.Load().down; down != nil {
			status.Avoided, status.LastError = true, down.Error()
		}
		if a == c.nodes.primaryLocked() {
			all = slices.Insert(all, 0, status)
		} else {
			all = append(all, status)
		}
	}
	return all
}

// railDecline says that a rail cannot carry a body, which another rail or HTTP may.
type railDecline struct {
	reason string // for Result.Declined
	cause  error  // may be nil
}

func (d *railDecline) Error() string {
	switch {
	case d.unregistered():
		return d.cause.Error()
	case d.cause != nil:
		return d.reason + ": " + d.cause.Error()
	}
	return "the node declined RDMA: " + d.reason
}

// unregistered reports whether the buffer could not be registered with the rail.
func (d *railDecline) unregistered() bool { return d.reason == "" && d.cause != nil }

// unanswered reports whether a probe or a read has not reached the port. Other declines may hold for
// only one node.
func (d *railDecline) unanswered() bool {
	switch d.reason {
	case reasonNoAnswer, "other_host", "unreachable", reasonAddress, reasonNotDelivered:
		return true
	}
	return worthRetrying(slowDownIn(d.cause))
}

func declineIn(err error) *railDecline {
	d, _ := errors.AsType[*railDecline](err)
	return d
}

// declinedForRail reports whether a decline is a reason to avoid the link for a while.
func (o outcome) declinedForRail() bool {
	switch o.reason {
	case "off", "lid", "unreachable", "port_down", "proxy", reasonMTU, reasonSelfTest, rdma.ReasonNoDevice:
		return true
	}
	return o.unregistered != nil
}

// railFault classifies the end of an attempt.
type railFault int

const (
	faultNone      railFault = iota // success, or an error that any rail would get
	faultRail                       // the node could not or would not reach the memory, and stored nothing
	faultForbidden                  // a policy may allow only the primary rail's source address
	faultSilent                     // no answer: the node or the rail may be down
)

func classify(q call, err error) railFault {
	if declineIn(err) != nil {
		return faultRail
	}
	e, answered := errors.AsType[*Error](err)
	switch {
	case err == nil || errors.Is(err, ErrNotRevoked) || errors.Is(err, errNoCredentials) || IsInvalidArgument(err):
		return faultNone
	case errors.Is(err, errNoWriteIDs) || errors.Is(err, errNoProbes):
		return faultNone
	case !answered:
		return faultSilent
	}
	switch e.Reason {
	case reasonAddress, "node_address", "user_network", "owner", reasonNoAnswer, reasonMTU, "remote_access":
		return faultRail
	case "port_down", "other": // these do not prove that an upload's body is incomplete
		if q.reads {
			return faultRail
		}
	}
	if e.Status == http.StatusForbidden {
		return faultForbidden
	}
	return faultNone
}

// tryRails runs an attempt on one node, over the links that suit it.
func (c *Client) tryRails(ctx context.Context, q call, try attempt) error {
	if q.onlyRail != nil {
		q.link = q.node.links[q.onlyRail.index]
		return c.tryLink(ctx, q, try)
	}
	if q.transfers && c.noRDMA == nil {
		q.askedFeatures = !q.node.hasAnswered()
		if err := c.learnFeatures(ctx, q); err != nil {
			return err
		}
		if !q.inBody() && (!c.cfg.OnlyObjstore || q.node.isObjstore()) {
			return c.tryTransfer(ctx, q, try)
		}
	}
	q.declined = &railDecline{}
	return c.tryPlain(ctx, q, try)
}

// tryPlain runs an attempt without RDMA, and repeats it once if its source address may be at fault.
func (c *Client) tryPlain(ctx context.Context, q call, try attempt) error {
	first := c.nodes.plainLink(q.node)
	q.link = first
	err := c.tryLink(ctx, q, try)
	switch fault := classify(q, err); {
	case ctx.Err() != nil:
	case fault == faultSilent:
		c.nodes.linkSilent(first)
		if q.link = c.nodes.plainLink(q.node, first); q.link != nil && c.staysAtNode(q, err) {
			if err = c.tryLink(ctx, q, try); classify(q, err) == faultSilent {
				c.nodes.linkSilent(q.link)
			}
		}
	case fault == faultForbidden:
		if q.link = c.nodes.primaryLink(q.node); q.link != first && q.link.dialer.rdmaSource() != nil {
			if err = c.retryForbidden(ctx, q, try, err); err == nil {
				c.nodes.linkSilent(first)
			}
		}
	}
	return err
}

// staysAtNode reports whether a request without an answer is repeated on another link. A dead node
// is likelier than a dead rail, and the next node gets another rail too.
func (c *Client) staysAtNode(q call, err error) bool {
	return q.repeatableAfter(err) && len(q.route.tried) >= len(c.nodes.all())
}

func (q call) repeatableAfter(unanswered error) bool {
	_, unsent := errors.AsType[unsentError](unanswered)
	return unsent || q.reads
}

// tryTransfer runs an attempt over one usable rail after another while the rail may be at fault. A
// port that turns out to have changed gets a second attempt. So does one that gave no answer but then
// passes a probe: the node has left a silent port of its own, or the link has changed to RC.
//
// Invariant: a write is repeated only if it certainly had no effect.
func (c *Client) tryTransfer(ctx context.Context, q call, try attempt) error {
	var (
		tried    []*link
		failures = map[*link]error{}
		silent   bool
	)
	for {
		k, more, err := c.awaitLink(ctx, q, tried)
		if err != nil {
			return err
		}
		if k == nil {
			return c.withoutRails(ctx, q, try, failures)
		}
		began, generation := time.Now(), k.rail.state.Load().generation
		q.link = k
		q.otherRails = more || q.node.takesProbes() || k != c.nodes.primaryLink(q.node)
		err = c.tryLink(ctx, q, try)
		c.nodes.releaseLink(k)
		fault := classify(q, err)
		switch {
		case ctx.Err() != nil && fault == faultRail:
			return errors.Join(err, ctx.Err())
		case ctx.Err() != nil || fault == faultNone:
			return err
		case fault == faultForbidden:
			return c.askBetterRail(ctx, q, try, err)
		}
		first := failures[k] == nil
		changed := c.nodes.refresh(k.rail).generation != generation && first
		failures[k] = err
		if changed && (fault == faultRail || q.repeatableAfter(err)) {
			continue
		}
		if !first || reasonOf(err) != reasonNoAnswer || !q.node.takesProbes() {
			tried = append(tried, k)
		}
		c.blameLink(q, began, err)
		if fault == faultSilent {
			c.nodes.linkSilent(k)
			if silent || !c.staysAtNode(q, err) || c.nodes.plainLink(q.node, k) == nil {
				return err
			}
			silent = true
		}
	}
}

// withoutRails ends an attempt for which no rail is left. Further ports must not change the result,
// so it is that of the primary rail: HTTP if that was declined or answers no probe, and otherwise its
// error. A node whose writes are lost first gives way to another, which may reach this host.
func (c *Client) withoutRails(ctx context.Context, q call, try attempt, failures map[*link]error) error {
	primary := c.nodes.primaryLink(q.node)
	if primary.rail == nil {
		primary = q.node.links[0]
	}
	failed, probed := failures[primary], c.nodes.probeFailure(q.node, primary)
	q.declined = cmp.Or(declineIn(failed), declineIn(probed))
	for _, err := range failures {
		if d := declineIn(err); q.declined == nil && d != nil && d.unregistered() {
			q.declined = d
		}
	}
	switch {
	case q.declined != nil:
		lost := q.declined.reason == reasonNotDelivered
		if lost && len(q.route.postponed) < nodesToBlameRail && c.nodes.postpone(q.route) {
			return unsentError{q.declined}
		}
	case failed != nil:
		return failed
	case probed != nil:
		return unsentError{probed}
	default: // its probe has not ended
		q.declined = &railDecline{reason: "busy"}
	}
	return c.tryPlain(ctx, q, try)
}

// askBetterRail repeats a forbidden transfer on the usable rail that matches the route best, if that
// is another one. Only its success blames the first.
func (c *Client) askBetterRail(ctx context.Context, q call, try attempt, forbidden error) error {
	for i := range q.link.rail.index {
		again := q
		again.link, _, _ = c.awaitLink(ctx, q, slices.Delete(slices.Clone(q.node.links), i, i+1))
		if again.link == nil {
			continue
		}
		again.otherRails = false
		err := c.retryForbidden(ctx, again, try, forbidden)
		c.nodes.releaseLink(again.link)
		if err == nil {
			c.blameLink(q, time.Now(), forbidden)
		}
		return err
	}
	return forbidden
}

// retryForbidden repeats a request on q.link. If it cannot be sent there, the first refusal stands.
func (c *Client) retryForbidden(ctx context.Context, q call, try attempt, forbidden error) error {
	err := c.tryLink(ctx, q, try)
	if _, unsent := errors.AsType[unsentError](err); unsent {
		return forbidden
	}
	return err
}

func (c *Client) blameLink(q call, began time.Time, err error) {
	q.route.failedRails = append(q.route.failedRails, q.link.rail)
	c.nodes.linkFailed(q.link, began, err)
	if reasonOf(err) == reasonAddress {
		q.link.redial() // the rail may have been down when the link chose another source address
	}
}

// tryLink runs one attempt on q.link.
func (c *Client) tryLink(ctx context.Context, q call, try attempt) error {
	return c.withCredentials(ctx, q, func(ctx context.Context, q call) error {
		ctx, stop := c.nodes.watch(ctx, q.node, q.link)
		defer stop()
		if q.write != nil {
			return c.withWriteID(ctx, q, try)
		}
		return try(ctx, q)
	})
}
