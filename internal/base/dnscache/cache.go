// Package dnscache dials host names without depending on the name servers.
//
// A dial has a few seconds, but the resolver waits five before it asks the second name server. So
// one silent server would fail every new connection. A Cache therefore looks names up in the
// background, under a deadline of its own. A dial waits briefly for the new answer, and otherwise
// uses the previous one, as RFC 8767 describes for resolvers. A name that moves is followed as soon
// as any server answers. A name may have several addresses, of either family.
//
// Connections to other nodes, to Vault and to OpenID Connect providers work in this way. If the
// first server in resolv.conf is silent, requests are not affected, and with the resolver's default
// timeout a node's start takes about 10 s longer. If the name of a replication or notification
// target stops resolving, delivery waits until the name resolves again.
//
// Invariant: only an answer with addresses replaces a name's addresses. They may therefore be of
// any age and belong to another machine by now, so the caller must authenticate the far end.
//
// A Cache is safe for concurrent use. A nil *Cache remembers nothing between two calls.
//
//	cache.go   the names, and when they are looked up
//	dial.go    connecting to one of a name's addresses
//	errors.go  what a failed lookup means
package dnscache

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// lookupTimeout allows for two silent servers and five search domains, at 5 s for each query.
	lookupTimeout = time.Minute
	// prepareTimeout allows for two silent servers.
	prepareTimeout = 15 * time.Second

	// ServicePatience suits a service outside the cluster, whose name may take a recursive lookup.
	ServicePatience = time.Second

	// These are the ages at which the result of a lookup is renewed.
	dialRefresh    = time.Second
	failureRefresh = 5 * time.Second
	idleRefresh    = 30 * time.Second

	maxNames     = 4096
	maxAddresses = 16 // of one name
)

// Cache keeps the last addresses of each name. It needs no Close: its only goroutines are the
// lookups, at most one for each name, which end within lookupTimeout.
type Cache struct {
	patience time.Duration
	lookup   func(ctx context.Context, network, host string) ([]netip.Addr, error)
	mu       struct {
		sync.Mutex
		names map[string]*name
	}
}

// name is the state of one host name. Cache.mu guards it.
type name struct {
	addrs   []netip.Addr  // of the last lookup that succeeded
	err     error         // of the last lookup
	began   time.Time     // when the running or last lookup began
	ended   time.Time     // zero until the first lookup has ended
	running chan struct{} // closed when the running lookup ends; nil if there is none

	right, wrong netip.Addr // see Verified
}

// New returns an empty Cache that asks the system's resolver. patience is how long a lookup may
// take before dials use the previous answer.
func New(patience time.Duration) *Cache {
	return NewWithLookup(patience, net.DefaultResolver.LookupNetIP)
}

// NewWithLookup is New with another resolver's LookupNetIP.
func NewWithLookup(patience time.Duration, lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)) *Cache {
	c := &Cache{patience: patience, lookup: lookup}
	c.mu.names = map[string]*name{}
	return c
}

func (c *Cache) orNew() *Cache {
	if c == nil {
		return New(0)
	}
	return c
}

// hostName returns the name in HOST or HOST:PORT, or "" if there is none to look up.
func hostName(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return ""
	}
	return host
}

// refresh starts a lookup unless one is running, or the last one is younger than maxAge. It returns
// a copy of the name's state.
func (c *Cache) refresh(host string, maxAge time.Duration) name {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.mu.names[host]
	if n == nil {
		c.makeRoomLocked()
		n = new(name)
		c.mu.names[host] = n
	}
	if n.err != nil {
		maxAge = min(maxAge, failureRefresh)
	}
	if n.running == nil && (n.ended.IsZero() || time.Since(n.ended) >= maxAge) {
		n.began, n.running = time.Now(), make(chan struct{})
		go c.update(host, n)
	}
	return *n
}

// makeRoomLocked forgets the name that has been unused for longest, if the cache is full.
func (c *Cache) makeRoomLocked() {
	if len(c.mu.names) < maxNames {
		return
	}
	var oldest string
	for host, n := range c.mu.names {
		if oldest == "" || n.began.Before(c.mu.names[oldest].began) {
			oldest = host
		}
	}
	delete(c.mu.names, oldest)
}

// update looks a name up, and stores the result.
func (c *Cache) update(host string, n *name) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := c.lookup(ctx, "ip", host)
	var addrs []netip.Addr
	for _, a := range found[:min(len(found), maxAddresses)] {
		addrs = append(addrs, a.Unmap())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(addrs) > 0 {
		n.addrs, n.err = addrs, nil
	} else {
		n.err = &lookupError{host: host, cause: err}
	}
	close(n.running)
	n.ended, n.running = time.Now(), nil
}

// await returns a name's state for a dial. It waits for the name's first lookup until ctx ends, and
// for a later one until that has run for c.patience. The result has addresses, an error, or both.
func (c *Cache) await(ctx context.Context, host string) name {
	n := c.refresh(host, dialRefresh)
	if n.running == nil {
		return n
	}
	if !n.ended.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, n.began.Add(c.patience))
		defer cancel()
	}
	select {
	case <-n.running:
	case <-ctx.Done():
	}
	if n = c.refresh(host, idleRefresh); n.ended.IsZero() {
		n.err = &lookupError{host: host, cause: context.DeadlineExceeded}
	}
	return n
}

// Prepare waits, for at most prepareTimeout, until the name in each address has been looked up
// once. After that, no dial has to wait for a name server. Dial reports any failure.
func (c *Cache) Prepare(ctx context.Context, addresses ...string) {
	if c == nil {
		return
	}
	var first []chan struct{}
	for _, address := range addresses {
		if host := hostName(address); host != "" {
			if n := c.refresh(host, idleRefresh); n.ended.IsZero() {
				first = append(first, n.running)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	for _, ended := range first {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// Await is Prepare for one name, before a call whose own deadline is too short for a slow lookup.
// It fails if the name's first lookup is still running.
func (c *Cache) Await(ctx context.Context, address string) error {
	c.Prepare(ctx, address)
	if known, err := c.Check(address); !known && err == nil {
		return &lookupError{host: hostName(address), cause: context.DeadlineExceeded}
	}
	return nil
}

// Addresses returns the IP addresses of the host in HOST:PORT.
func (c *Cache) Addresses(ctx context.Context, address string) ([]netip.Addr, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	n := c.orNew().await(ctx, host)
	if len(n.addrs) == 0 {
		return nil, n.err
	}
	return slices.Clone(n.addrs), nil
}

// Resolve replaces the name in HOST:PORT by the address that net.Listen would choose: the first
// IPv4 address, or else the first one.
func (c *Cache) Resolve(ctx context.Context, address string) (string, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil || hostName(address) == "" {
		return address, err
	}
	addrs, err := c.Addresses(ctx, address)
	if err != nil {
		return "", err
	}
	chosen := max(0, slices.IndexFunc(addrs, netip.Addr.Is4))
	return net.JoinHostPort(addrs[chosen].String(), port), nil
}

// Check returns the error of the last lookup of the name in address, and whether an earlier one has
// left addresses to dial. It does not block. Calling it regularly keeps the result current.
func (c *Cache) Check(address string) (known bool, err error) {
	host := hostName(address)
	if c == nil || host == "" {
		return true, nil
	}
	n := c.refresh(host, idleRefresh)
	return len(n.addrs) > 0, n.err
}
