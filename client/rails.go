package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"objstore/s3/rdma"
)

// RailStatus is what a Client has seen of one RDMA port of its host. Failures are counted only if
// there are several.
type RailStatus struct {
	Adapter   string `json:"adapter"`  // as in Client.Adapter
	Mbps      int    `json:"mbps"`     // the port's rate in Mbit/s; 0 if unknown
	Bytes     int64  `json:"bytes"`    // moved over RDMA
	Failures  int64  `json:"failures"` // attempts that failed or were declined, possibly because of it
	Avoided   bool   `json:"avoided"`  // for all nodes, until a transfer succeeds on it
	LastError string `json:"last_error,omitempty"`
}

// Rails reports on each port that the client has opened, the primary one first.
func (c *Client) Rails() []RailStatus {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	var all []RailStatus
	for _, a := range c.nodes.rails {
		all = append(all, RailStatus{Adapter: a.String(), Mbps: a.port.Mbps, Bytes: a.bytes.Load(),
			Failures: a.failures, Avoided: a.health.backoff > 0, LastError: a.lastError})
	}
	return all
}

// railDecline ends an attempt before its fallback to HTTP, because another rail may be served.
type railDecline struct {
	reason       string // the node's
	unregistered error  // or why the buffer could not be registered with the rail
}

func (d *railDecline) Error() string {
	if d.unregistered != nil {
		return d.unregistered.Error()
	}
	return "the node declined RDMA: " + d.reason
}

// declinedForRail reports whether a decline is a reason to avoid the link for a while.
func (o outcome) declinedForRail() bool {
	switch o.reason {
	case "off", "lid", "unreachable", "port_down", "proxy", reasonSelfTest, rdma.ReasonNoDevice:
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
	if _, declined := errors.AsType[*railDecline](err); declined {
		return faultRail
	}
	e, answered := errors.AsType[*Error](err)
	switch {
	case err == nil || errors.Is(err, ErrNotRevoked) || errors.Is(err, errNoCredentials) || IsInvalidArgument(err):
		return faultNone
	case errors.Is(err, errNoWriteIDs):
		return faultNone
	case !answered:
		return faultSilent
	}
	switch e.Reason {
	case reasonAddress, "node_address", "user_network", "owner", "no_answer", "mtu", "remote_access":
		return faultRail
	case "port_down", "other": // these do not prove that an upload's body is incomplete
		if q.reads {
			return faultRail
		}
	}
	if e.Status == http.StatusForbidden && q.link != q.node.links[0] {
		return faultForbidden
	}
	return faultNone
}

// tryRails runs an attempt on one node, over one rail after another while the rail may be at fault.
//
// The client opens the ports of its host, and finds out by trying which of them reach a node. A port
// that does not must cost only time. So if no rail works, the outcome is that of the primary rail, as
// for a client that has no other: its error, or after its decline the transfer over HTTP.
//
// Invariant: a write moves to another rail only if it certainly had no effect.
func (c *Client) tryRails(ctx context.Context, q call, try attempt) error {
	primary := q.node.links[0]
	if len(q.node.links) == 1 || q.primaryOnly {
		q.link = primary
		return c.tryLink(ctx, q, try)
	}
	var (
		tried    []*link
		verdict  error
		declined *railDecline
		silent   bool
	)
	for {
		began := time.Now()
		k, err := c.tryNextLink(ctx, q, tried, try)
		if k == nil {
			break
		}
		q.link, tried = k, append(tried, k)
		fault := classify(q, err)
		if ctx.Err() != nil && fault == faultRail {
			return errors.Join(err, ctx.Err())
		}
		if ctx.Err() != nil || fault == faultNone {
			return err
		}
		if fault == faultForbidden {
			return c.askPrimary(ctx, q, try, err)
		}
		c.blameLink(q, began, err)
		if fault == faultSilent {
			c.nodes.linkSilent(k)
			// A dead node is likelier than a dead rail, and the next node gets another rail too.
			_, unsent := errors.AsType[unsentError](err)
			repeatable := unsent || q.reads
			if !repeatable || silent || len(q.route.tried) < len(c.nodes.all()) {
				return err
			}
			silent = true
		}
		if d, ok := errors.AsType[*railDecline](err); ok && (k == primary || (declined == nil && d.unregistered != nil)) {
			declined = d
		} else if k == primary {
			verdict = err
		}
	}
	if declined == nil {
		return verdict // the primary link is always tried
	}
	q.link, q.declined = c.nodes.plainLink(q.node), declined
	return c.tryLink(ctx, q, try)
}

// spreads reports whether an attempt asks for RDMA, and so takes its turn among the rails.
func (c *Client) spreads(q call) bool { return q.transfers && !c.cfg.HTTPOnly && !q.inBody() }

// tryNextLink runs an attempt on the best untried link, and returns that link or nil.
func (c *Client) tryNextLink(ctx context.Context, q call, tried []*link, try attempt) (*link, error) {
	if !c.spreads(q) {
		q.link = c.nodes.plainLink(q.node, tried...)
	} else if q.link, q.otherRails = c.nodes.pickLink(q.node, q.route, tried); q.link != nil {
		defer c.nodes.releaseLink(q.link)
		q.otherRails = q.otherRails || q.link != q.node.links[0]
	}
	if q.link == nil {
		return nil, nil
	}
	return q.link, c.tryLink(ctx, q, try)
}

// askPrimary repeats a forbidden request from the primary rail. Only its success blames the other.
func (c *Client) askPrimary(ctx context.Context, q call, try attempt, forbidden error) error {
	again := q
	again.link = q.node.links[0]
	err := c.tryLink(ctx, again, try)
	if err == nil {
		c.blameLink(q, time.Now(), forbidden)
	} else if _, unsent := errors.AsType[unsentError](err); unsent {
		return forbidden
	}
	return err
}

func (c *Client) blameLink(q call, began time.Time, err error) {
	if !c.spreads(q) {
		return
	}
	q.route.failedRails = append(q.route.failedRails, q.link.rail)
	c.nodes.linkFailed(q.link, began, err)
	if e, ok := errors.AsType[*Error](err); ok && e.Reason == reasonAddress {
		// The rail may have been down when the link chose another source address.
		q.link.dialer.chosen.Store(nil)
		q.link.http.CloseIdleConnections()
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
