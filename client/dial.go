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
	rdmaSource net.Addr // nil without a RoCE port
	chosen     atomic.Pointer[net.Dialer]
}

func dialerFrom(source net.Addr) *net.Dialer {
	return &net.Dialer{LocalAddr: source, Timeout: connectTimeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: keepAliveInterval, Interval: keepAliveInterval, Count: keepAliveProbes}}
}

func (d *dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if chosen := d.chosen.Load(); chosen != nil {
		return chosen.DialContext(ctx, network, address)
	}
	trying := dialerFrom(d.rdmaSource)
	conn, err := trying.DialContext(ctx, network, address)
	if err != nil && d.rdmaSource != nil && !errors.Is(err, syscall.ECONNREFUSED) { // a refusal shows that the route works
		trying = dialerFrom(nil)
		conn, err = trying.DialContext(ctx, network, address)
	}
	if err == nil {
		d.chosen.CompareAndSwap(nil, trying)
	}
	return conn, err
}
