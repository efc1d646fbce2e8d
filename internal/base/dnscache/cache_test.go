package dnscache

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/test/must"
)

const (
	testPatience = 100 * time.Millisecond
	testAddress  = "n1.test:9002"
)

// resolver plays the system's resolver. e2e/dns runs the real one.
type resolver struct {
	mu      sync.Mutex
	delay   time.Duration
	addrs   []netip.Addr
	err     error
	lookups int
}

func (r *resolver) set(delay time.Duration, err error, addrs ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.delay, r.err = delay, err
	r.addrs = nil
	for _, a := range addrs {
		r.addrs = append(r.addrs, netip.MustParseAddr(a))
	}
}

func (r *resolver) lookup(ctx context.Context, _, _ string) ([]netip.Addr, error) {
	r.mu.Lock()
	r.lookups++
	answered := time.After(r.delay)
	addrs, err := r.addrs, r.err
	r.mu.Unlock()
	select {
	case <-answered:
		return addrs, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// simulate runs a test in simulated time.
func simulate(t *testing.T, test func(*testing.T, *Cache, *resolver)) {
	synctest.Test(t, func(t *testing.T) {
		r := new(resolver)
		defer pass(lookupTimeout)
		test(t, NewWithLookup(testPatience, r.lookup), r)
	})
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func wantResolved(t *testing.T, c *Cache, want string, within time.Duration) {
	t.Helper()
	began := time.Now()
	got, err := c.Resolve(t.Context(), testAddress)
	if took := time.Since(began); got != want || took > within {
		t.Fatalf("got %q, %v after %s; want %s within %s", got, err, took, want, within)
	}
}

func TestAFailedLookupKeepsTheAddressAndNamesItsCause(t *testing.T) {
	for _, tc := range []struct {
		delay        time.Duration
		err          error
		reason       string
		inconclusive bool
	}{
		{time.Hour, nil, "no name server answered in time", true},
		{20 * time.Second, &net.DNSError{IsTimeout: true}, "no name server answered in time", true},
		{0, &net.DNSError{Server: "192.0.2.53:53", Err: "server misbehaving"}, "name server 192.0.2.53:53: server misbehaving", true},
		{0, &net.DNSError{IsNotFound: true}, "no such name", false},
		{0, nil, "no such name", false},
	} {
		simulate(t, func(t *testing.T, c *Cache, r *resolver) {
			r.set(0, nil, "192.0.2.1")
			wantResolved(t, c, "192.0.2.1:9002", 0)
			r.set(tc.delay, tc.err)
			for range 3 * lookupTimeout / time.Second {
				pass(time.Second)
				wantResolved(t, c, "192.0.2.1:9002", testPatience)
			}
			known, err := c.Check(testAddress)
			if !known || !Unresolved(err) || Inconclusive(err) != tc.inconclusive || err.Error() != "DNS lookup of n1.test failed: "+tc.reason {
				t.Fatalf("known %t, inconclusive %t: %v; want %q", known, Inconclusive(err), err, tc.reason)
			}
			r.set(0, nil, "192.0.2.2")
			pass(lookupTimeout + dialRefresh)
			wantResolved(t, c, "192.0.2.2:9002", 0)
			_, err = c.Check(testAddress)
			must.Succeed(t, err)
		})
	}
}

func TestAMovedNameIsFollowedThroughTheThirdServer(t *testing.T) {
	simulate(t, func(t *testing.T, c *Cache, r *resolver) {
		r.set(10*time.Second, nil, "192.0.2.1")
		c.Prepare(t.Context(), testAddress, "192.0.2.9:1", "")
		wantResolved(t, c, "192.0.2.1:9002", 0)
		r.set(10*time.Second, nil, "2001:db8::2", "::ffff:192.0.2.2")
		pass(dialRefresh)
		wantResolved(t, c, "192.0.2.1:9002", testPatience)
		wantResolved(t, c, "192.0.2.1:9002", 0) // only the first dials wait
		pass(10 * time.Second)
		wantResolved(t, c, "192.0.2.2:9002", 0)
		if r.lookups != 2 {
			t.Errorf("%d lookups, want 2", r.lookups)
		}
	})
}

func TestAPromptAnswerIsUsedAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T, c *Cache, r *resolver) {
		for _, ip := range []string{"192.0.2.1", "192.0.2.2"} {
			r.set(testPatience/2, nil, ip)
			wantResolved(t, c, ip+":9002", testPatience)
			pass(time.Hour)
		}
	})
}

func TestADialThatGivesUpBlamesDNSAndLeavesItsLookupRunning(t *testing.T) {
	simulate(t, func(t *testing.T, c *Cache, r *resolver) {
		r.set(5*time.Second, nil, "192.0.2.1")
		if _, err := c.Dial(t.Context(), &net.Dialer{Timeout: 3 * time.Second}, testAddress); !Inconclusive(err) {
			t.Fatalf("got %v", err)
		}
		wantResolved(t, c, "192.0.2.1:9002", 2*time.Second)
		r.set(time.Hour, nil)
		must.Succeed(t, c.Await(t.Context(), "n1.test"))
		if err := c.Await(t.Context(), "n2.test"); !Inconclusive(err) {
			t.Fatalf("got %v", err)
		}
	})
}

func TestCheckNoticesAFailureAndItsEndWithoutADial(t *testing.T) {
	simulate(t, func(t *testing.T, c *Cache, r *resolver) {
		r.set(0, nil, "192.0.2.1")
		c.Prepare(t.Context(), testAddress)
		checkFor := func(d time.Duration) (err error) {
			for range d/time.Second + 2 {
				pass(time.Second)
				_, err = c.Check(testAddress)
			}
			return err
		}
		r.set(0, errors.New("refused"))
		if checkFor(idleRefresh) == nil || r.lookups != 2 {
			t.Fatalf("no failure, or %d lookups in place of 2", r.lookups)
		}
		r.set(0, nil, "192.0.2.1")
		must.Succeed(t, checkFor(failureRefresh))
	})
}

func TestTheCacheForgetsTheNameThatWasUnusedForLongest(t *testing.T) {
	simulate(t, func(t *testing.T, c *Cache, r *resolver) {
		r.set(time.Millisecond, nil, slices.Repeat([]string{"192.0.2.1"}, 2*maxAddresses)...)
		for i := range maxNames + 1 {
			c.Prepare(t.Context(), fmt.Sprint("n", i))
		}
		if len(c.mu.names) != maxNames || c.mu.names["n0"] != nil || len(c.mu.names["n1"].addrs) != maxAddresses {
			t.Fatalf("%d names, with n0 %v and n1 %v", len(c.mu.names), c.mu.names["n0"], c.mu.names["n1"])
		}
	})
}

// listenOn opens one port on all the given loopback addresses, and returns a name with that port.
func listenOn(t *testing.T, ips ...string) string {
	port := "0"
	for _, ip := range ips {
		l, err := net.Listen("tcp", net.JoinHostPort(ip, port))
		must.Succeed(t, err)
		must.CloseAtCleanup(t, l)
		_, port, err = net.SplitHostPort(l.Addr().String())
		must.Succeed(t, err)
	}
	return "n1.test:" + port
}

// expire makes the next dial wait for a new lookup.
func expire(c *Cache) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.names["n1.test"].ended = time.Now().Add(-dialRefresh)
}

func wantDialled(t *testing.T, c *Cache, dialer *net.Dialer, address, ip string) {
	t.Helper()
	conn, err := c.Dial(t.Context(), dialer, address)
	must.Succeed(t, err)
	must.CloseAtCleanup(t, conn)
	if got := conn.RemoteAddr().String(); !strings.HasPrefix(got, ip+":") {
		t.Fatalf("connected to %s, want %s", got, ip)
	}
}

func TestADialPassesOverRefusingAndSilentAddresses(t *testing.T) {
	r := new(resolver)
	r.set(0, nil, "127.91.0.1", "127.91.0.2", "127.91.0.3")
	dialer := &net.Dialer{ControlContext: func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		if strings.HasPrefix(address, "127.91.0.2:") {
			<-ctx.Done()
		}
		return ctx.Err()
	}}
	wantDialled(t, NewWithLookup(time.Hour, r.lookup), dialer, listenOn(t, "127.91.0.3"), "127.91.0.3")
}

func TestAFailedDialOfTheLastAddressNamesBothFaults(t *testing.T) {
	r := new(resolver)
	c := NewWithLookup(time.Hour, r.lookup)
	r.set(0, nil, "127.91.0.1")
	address := listenOn(t, "127.91.0.2")
	c.Prepare(t.Context(), address)
	r.set(0, &net.DNSError{IsTimeout: true})
	expire(c)
	_, err := c.Dial(t.Context(), new(net.Dialer), address)
	if !errors.Is(err, syscall.ECONNREFUSED) || Unresolved(err) || !strings.Contains(err.Error(), "DNS lookup of n1.test failed") {
		t.Fatalf("got %v", err)
	}
}

func TestVerifiedAddressesOrderTheAttempts(t *testing.T) {
	for _, tc := range []struct{ listed, right, wrong, want string }{
		{"123", "", "", "123"},
		{"123", "3", "", "312"},
		{"123", "", "1", "231"},
		{"12", "3", "", "123"},
		{"12", "3", "1", "231"},
		{"2", "", "1", "2"},
		{"2", "1", "1", "2"}, // another node has taken the old address
	} {
		r := new(resolver)
		c := NewWithLookup(0, r.lookup)
		for _, last := range []byte(tc.listed) {
			r.addrs = append(r.addrs, netip.AddrFrom4([4]byte{192, 0, 2, last}))
		}
		c.Prepare(t.Context(), testAddress)
		for i, verified := range []string{tc.right, tc.wrong} {
			if verified != "" {
				c.Verified(testAddress, connTo{ip: net.IPv4(192, 0, 2, verified[0])}, i == 0)
			}
		}
		var got []byte
		for _, a := range c.await(t.Context(), "n1.test").candidates() {
			got = append(got, a.As4()[3])
		}
		if string(got) != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}

type connTo struct {
	net.Conn
	ip net.IP
}

func (c connTo) RemoteAddr() net.Addr { return &net.TCPAddr{IP: c.ip} }
