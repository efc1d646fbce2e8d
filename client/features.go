package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"objstore/internal/edge/portprobe"
	"objstore/internal/oerr"
)

const featuresHeader = "x-objstore-features"

// features is what a node's latest response said about the node.
type features struct {
	objstore bool
	writeIDs bool
	probes   bool
	date     time.Time // by the node's clock, if writeIDs is set
	received time.Time
}

// now estimates the node's clock. It does not depend on this host's wall clock.
func (f *features) now() time.Time { return f.date.Add(time.Since(f.received)) }

func parseFeatures(h http.Header) *features {
	f := &features{received: time.Now()}
	f.objstore = h.Get(featuresHeader) != "" || h.Get("Server") == "objstore"
	for name := range strings.SplitSeq(strings.Join(h.Values(featuresHeader), ","), ",") {
		switch strings.TrimSpace(name) {
		case portprobe.Feature:
			f.probes = true
		case "write-id":
			date, err := http.ParseTime(h.Get("Date"))
			f.date, f.writeIDs = date, err == nil
		}
	}
	return f
}

// observe records the features in a response. An error without the header may come from a proxy,
// so it does not replace what the node has said.
func (n *node) observe(r *http.Response) {
	if r.StatusCode/100 == 2 || r.Header.Get(featuresHeader) != "" {
		n.features.Store(parseFeatures(r.Header))
	} else if r.StatusCode < http.StatusInternalServerError {
		n.features.CompareAndSwap(nil, &features{})
	}
}

func (n *node) hasAnswered() bool { return n.features.Load() != nil }

func (n *node) takesProbes() bool {
	f := n.features.Load()
	return f != nil && f.probes && !n.limits.noProbes.isSet()
}

// learnFeatures asks q.node for its features, unless it has answered before.
func (c *Client) learnFeatures(ctx context.Context, q call) error {
	if q.node.hasAnswered() {
		return nil
	}
	return c.tryPlain(ctx, call{node: q.node, route: q.route, reads: true}, c.askFeatures)
}

// askFeatures gets a response from q.node, with a request that needs no permission and is never
// queued. It fails only if the node is unreachable or hangs: other servers may react in any way.
func (c *Client) askFeatures(ctx context.Context, q call) error {
	ctx, cancel := context.WithTimeout(ctx, min(c.cfg.Timeout, httpTimeout))
	defer cancel()
	r, err := c.send(ctx, call{method: http.MethodHead, path: livePath, node: q.node, link: q.link, identity: q.identity})
	if err == nil {
		c.nodes.recordCluster(q.node, r)
		_ = r.Body.Close() // it is empty
	} else if _, unsent := errors.AsType[unsentError](err); unsent || ctx.Err() != nil {
		return oerr.E("client.request", oerr.Unavailable, unsentError{err})
	}
	return nil
}

func (n *node) isObjstore() bool {
	f := n.features.Load()
	return f != nil && f.objstore
}
