package client

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// Requests may wait for minutes, so TCP keepalive has to find a dead server: after 20 s of silence.
const (
	keepAliveInterval = 5 * time.Second
	keepAliveProbes   = 3
)

// dialer makes HTTP connections from the RDMA address, which satisfies the server's default address guard. If the endpoint is
// on a front-end network that this address does not reach, the kernel picks the source. The first source that works is kept,
// because RC connections belong to one source address.
type dialer struct {
	rail   *adapter // nil: the kernel picks the source
	chosen atomic.Pointer[net.Dialer]
}

// offRouteTimeout bounds the first try from an address that the kernel would not use for the endpoint.
const offRouteTimeout = 250 * time.Millisecond

// rdmaSource returns the address to try first, or nil.
func (d *dialer) rdmaSource() net.Addr {
	if d.rail == nil || d.rail.frontEnd.Load() {
		return nil
	}
	if source := d.rail.state.Load().source(); source.IsValid() {
		return &net.TCPAddr{IP: source.AsSlice()}
	}
	return nil
}

func (d *dialer) leftSourceToKernel() bool {
	chosen := d.chosen.Load()
	return chosen != nil && chosen.LocalAddr == nil
}

func dialerFrom(source net.Addr) *net.Dialer {
	return &net.Dialer{LocalAddr: source, Timeout: connectTimeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: keepAliveInterval, Interval: keepAliveInterval, Count: keepAliveProbes}}
}

func (d *dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if chosen := d.chosen.Load(); chosen != nil {
		return chosen.DialContext(ctx, network, address)
	}
	return d.choose(ctx, func(ctx context.Context, from *net.Dialer) (net.Conn, error) {
		return from.DialContext(ctx, network, address)
	})
}

// recheckTimeout bounds the second try from the RDMA address, when the endpoint is known to be up.
const recheckTimeout = 500 * time.Millisecond

// choose makes the first connection and remembers its source.
func (d *dialer) choose(ctx context.Context, connect func(context.Context, *net.Dialer) (net.Conn, error)) (net.Conn, error) {
	bound, unbound := dialerFrom(d.rdmaSource()), dialerFrom(nil)
	first := *bound
	if bound.LocalAddr != nil && !d.rail.onRoute {
		first.Timeout = offRouteTimeout
	}
	conn, err := connect(ctx, &first)
	if err != nil && bound.LocalAddr != nil && !errors.Is(err, syscall.ECONNREFUSED) { // a refusal shows that the route works
		var fallback net.Conn
		if fallback, err = connect(ctx, unbound); err != nil {
			return nil, err
		}
		// The endpoint may have come up between the two tries.
		recheck, cancel := context.WithTimeout(ctx, recheckTimeout)
		defer cancel()
		if conn, err = connect(recheck, bound); err != nil {
			d.chosen.CompareAndSwap(nil, unbound)
			return fallback, nil
		}
		_ = fallback.Close() // nothing was sent on it
	}
	if err == nil {
		d.chosen.CompareAndSwap(nil, bound)
	}
	return conn, err
}
