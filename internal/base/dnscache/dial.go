package dnscache

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
)

// attemptDelay is the head start of one address over the next (RFC 8305, section 5).
const attemptDelay = 250 * time.Millisecond

// Dial connects to HOST:PORT by TCP. The dialer's timeout includes any wait for a lookup.
func (c *Cache) Dial(ctx context.Context, dialer *net.Dialer, address string) (net.Conn, error) {
	_, port, err := net.SplitHostPort(address)
	host := hostName(address)
	if err != nil || host == "" {
		return dialer.DialContext(ctx, "tcp", address)
	}
	if dialer.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, dialer.Timeout)
		defer cancel()
	}
	n := c.orNew().await(ctx, host)
	if len(n.addrs) == 0 {
		return nil, n.err
	}
	conn, err := dialAny(ctx, dialer, n.candidates(), port)
	if err != nil && n.err != nil {
		return nil, fmt.Errorf("%w (the last known address; %s)", err, n.err.Error())
	}
	return conn, err
}

// DialFunc returns Dial in the form of http.Transport.DialContext.
func (c *Cache) DialFunc(timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.Dial(ctx, &net.Dialer{Timeout: timeout}, address)
	}
}

// Verified records whether the expected peer has answered on a connection that Dial made to address.
//
// An open port proves little: during a move, a name may list both its new address and an old one
// that another node has taken. So the address of the wrong peer is tried last, and that of the right
// peer first. The latter also stays a fallback if an answer omits it, as when the query for one
// address family is lost.
func (c *Cache) Verified(address string, conn net.Conn, right bool) {
	remote, ok := conn.RemoteAddr().(*net.TCPAddr)
	if c == nil || !ok {
		return
	}
	ip := remote.AddrPort().Addr().Unmap()
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.mu.names[hostName(address)]
	if n == nil {
		return
	}
	set, other := &n.wrong, &n.right
	if right {
		set, other = other, set
	}
	*set = ip
	if *other == ip {
		*other = netip.Addr{}
	}
}

// candidates returns the addresses in the order in which to try them.
func (n name) candidates() []netip.Addr {
	addrs := slices.DeleteFunc(slices.Clone(n.addrs), func(a netip.Addr) bool { return a == n.right || a == n.wrong })
	if slices.Contains(n.addrs, n.right) {
		addrs = slices.Insert(addrs, 0, n.right)
	} else if n.right.IsValid() {
		addrs = append(addrs, n.right)
	}
	if slices.Contains(n.addrs, n.wrong) {
		addrs = append(addrs, n.wrong)
	}
	return addrs
}

// dialAny returns the first connection that succeeds, or the first address's error. It starts the
// next attempt when one fails, or after attemptDelay.
func dialAny(ctx context.Context, dialer *net.Dialer, addrs []netip.Addr, port string) (net.Conn, error) {
	attempts, cancel := context.WithCancel(ctx)
	defer cancel()
	conns := make([]net.Conn, len(addrs))
	errs := make([]error, len(addrs))
	ended := make(chan int, len(addrs))
	var winner net.Conn
	for started, running := 0, 0; ; {
		var next <-chan time.Time
		if i := started; i == 0 || (i < len(addrs) && winner == nil && ctx.Err() == nil) {
			started, running = started+1, running+1
			next = time.After(attemptDelay)
			go func() {
				conns[i], errs[i] = dialer.DialContext(attempts, "tcp", net.JoinHostPort(addrs[i].String(), port))
				ended <- i
			}()
		} else if running == 0 { // ctx is read once per round, so the wait below always has an attempt to end it
			break
		}
		select {
		case <-next:
		case i := <-ended:
			running--
			if errs[i] == nil && winner == nil {
				winner = conns[i]
				cancel()
			} else if errs[i] == nil {
				_ = conns[i].Close() // nothing was sent
			}
		}
	}
	if winner == nil {
		return nil, errs[0]
	}
	return winner, nil
}
