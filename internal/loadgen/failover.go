package loadgen

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"objstore/internal/edge/sigv4"
)

// A connection stays away from its failed endpoint for minAway, plus awayFactor times what the
// failure cost. So an endpoint that hangs takes at most a tenth of a long run.
const (
	minAway    = 2 * time.Second
	awayFactor = 10
)

// failovers counts the requests of a run that were repeated on another endpoint.
type failovers struct {
	count atomic.Int64
	first atomic.Pointer[error]
}

// route is the endpoints of one connection. The first is its own, and the others are spares.
type route struct {
	targets   []target
	current   int
	returnAt  time.Time // to the first
	failovers *failovers
}

// send issues the call, and repeats it on the next endpoint if the connection fails. Repeating is
// safe because all writes of a run have the same body. An answer other than 2xx is a *statusError.
func (c *client) send(ctx context.Context, q call) error {
	began := time.Now()
	if c.current != 0 && began.After(c.returnAt) {
		c.moveTo(0)
	}
	for tried := 1; ; tried++ {
		err := c.sendSigned(ctx, q)
		if err == nil || tried >= len(c.targets) || ctx.Err() != nil || !connectionFailed(err) {
			return err
		}
		c.failovers.count.Add(1)
		c.failovers.first.CompareAndSwap(nil, new(err))
		c.returnAt = time.Now().Add(minAway + awayFactor*time.Since(began))
		c.moveTo((c.current + 1) % len(c.targets))
	}
}

func (c *client) moveTo(i int) {
	c.shut()
	c.current, c.to = i, c.targets[i]
}

func connectionFailed(err error) bool {
	_, network := errors.AsType[net.Error](err)
	return network || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF)
}

// sendSigned issues the call with the current credentials, and again if those have been replaced.
func (c *client) sendSigned(ctx context.Context, q call) (err error) {
	if c.credentials == nil {
		return c.sendOnce(ctx, q)
	}
	if c.identity, err = c.credentials.Current(ctx); err != nil {
		return err
	}
	err = c.sendOnce(ctx, q)
	if refusal, ok := errors.AsType[*statusError](err); ok && sigv4.RefusesCredentials(refusal.code) {
		if c.identity = c.credentials.Replace(ctx, c.identity); c.identity != nil {
			return c.sendOnce(ctx, q)
		}
	}
	return err
}

// resolveTargets returns one target for each endpoint, or for each of its addresses.
func resolveTargets(ctx context.Context, cfg *Config) (targets []target, err error) {
	for _, endpoint := range cfg.Endpoints {
		to, err := parseTarget(endpoint)
		if err != nil {
			return nil, err
		}
		to.trust = &tls.Config{RootCAs: cfg.RootCAs}
		if cfg.TLS != nil {
			to.trust = cfg.TLS.Clone()
		}
		to.trust.ServerName, to.trust.NextProtos = to.name, []string{"http/1.1"}
		hosts := []string{to.name}
		if cfg.AllAddresses {
			if hosts, err = net.DefaultResolver.LookupHost(ctx, to.name); err != nil {
				return nil, err
			}
		}
		_, port, _ := net.SplitHostPort(to.addr) // parseTarget has added one
		for _, host := range hosts {
			to.addr = net.JoinHostPort(host, port)
			targets = append(targets, to)
		}
	}
	return targets, nil
}
