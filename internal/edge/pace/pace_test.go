package pace

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/base/fair"
	testtime "objstore/internal/test/patience"
	"objstore/internal/test/testwait"
)

const limit = testtime.Limit

// smallUnsent is the most that the kernel holds unsent without an allowance.
const smallUnsent = smallLowWater + 64<<10

// server runs each request's script on a Writer, above net/http and real sockets.
type server struct {
	*httptest.Server
	t       *testing.T
	budget  *fair.Pool
	data    []byte
	scripts chan func(*exchange)
	calls   atomic.Int64 // attempts to write to a socket
}

// exchange is the server's side of one request.
type exchange struct {
	Writer
	w       http.ResponseWriter
	user    string
	delayed int
}

func (e *exchange) Write(p []byte) (int, error) { return e.w.Write(p) }
func (e *exchange) Flush() error                { return http.NewResponseController(e.w).Flush() }
func (e *exchange) Caller() string              { return e.user }
func (e *exchange) Delayed()                    { e.delayed++ }

// held returns the bytes that wait in the process, and those that wait in the kernel.
func (e *exchange) held() (backlog, unsent int) {
	e.Conn.mu.Lock()
	defer e.Conn.mu.Unlock()
	return len(e.Conn.mu.backlog), e.Conn.queued(unix.SIOCOUTQNSD)
}

// fill offers p until the client takes no more, and returns the rest.
func (e *exchange) fill(p []byte) []byte {
	for {
		n, err := e.Offer(p, time.Now().Add(patience))
		p = p[n:]
		if n == 0 || err != nil {
			return p
		}
	}
}

func (e *exchange) send(p []byte) error {
	_, err := e.Offer(p, time.Time{})
	return cmp.Or(err, e.Finish())
}

type listener struct {
	net.Listener
	s *server
}

func (l listener) Accept() (net.Conn, error) {
	tcp, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c, err := NewConn(tcp.(*net.TCPConn), l.s.budget)
	once, all := c.tryOnce, c.tryAll
	c.tryOnce = func(fd uintptr) {
		l.s.calls.Add(1)
		once(fd)
	}
	c.tryAll = func(fd uintptr) bool {
		l.s.calls.Add(1)
		return all(fd)
	}
	return c, err
}

// overBoth runs a test with and without TLS.
func overBoth(t *testing.T, budget int64, test func(*testing.T, *server)) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("tls=", secure), func(t *testing.T) {
			t.Parallel()
			s := &server{t: t, budget: fair.New(budget), data: make([]byte, 12<<20), scripts: make(chan func(*exchange), 1)}
			_, _ = rand.NewChaCha8([32]byte{}).Read(s.data)
			s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				e := &exchange{w: w, user: "user"}
				e.Config = Config{Conn: ConnOf(r.Context()), Response: e, Secure: secure, IdleTimeout: limit, MinRate: 1}
				(<-s.scripts)(e)
			}))
			s.Listener = listener{s.Listener, s}
			s.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
				if above, ok := c.(*tls.Conn); ok {
					c = above.NetConn()
				}
				return NewContext(ctx, c.(*Conn))
			}
			if secure {
				s.StartTLS()
			} else {
				s.Start()
			}
			t.Cleanup(func() {
				s.Close()
				if s.budget.Used() != 0 {
					t.Errorf("%d bytes of the budget were never returned", s.budget.Used())
				}
			})
			test(t, s)
		})
	}
}

type client struct {
	net.Conn
	tcp    *net.TCPConn
	s      *server
	reader *bufio.Reader
	ended  chan error // the result of the script
}

// dial connects with a receive buffer that does not grow.
func (s *server) dial() *client {
	conn, err := net.Dial("tcp", s.Listener.Addr().String())
	if err != nil {
		s.t.Fatal(err)
	}
	c := &client{Conn: conn, tcp: conn.(*net.TCPConn), s: s, ended: make(chan error, 1)}
	s.t.Cleanup(func() { conn.Close() })
	if err := errors.Join(c.tcp.SetReadBuffer(200<<10), c.SetDeadline(time.Now().Add(limit))); err != nil {
		s.t.Fatal(err)
	}
	if s.TLS != nil {
		config := s.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
		config.ServerName = "example.com"
		c.Conn = tls.Client(conn, config)
	}
	c.reader = bufio.NewReader(c.Conn)
	return c
}

// ask requests the first bytes of the server's data, which the script must send.
func (c *client) ask(size int, fragments bool, script func(e *exchange, body []byte) error) {
	c.s.scripts <- func(e *exchange) {
		e.w.Header().Set("Content-Length", strconv.Itoa(size))
		e.Begin(int64(size), fragments)
		c.ended <- script(e, c.s.data[:size])
	}
	if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: h\r\n\r\n"); err != nil {
		c.s.t.Fatal(err)
	}
}

// read reads a response, and calls step before each part for that part's size.
func (c *client) read(step func() int64) ([]byte, error) {
	res, err := http.ReadResponse(c.reader, nil)
	var body bytes.Buffer
	for err == nil {
		_, err = io.CopyN(&body, res.Body, step())
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return body.Bytes(), err
}

func atOnce() int64 { return 1 << 30 }

func (c *client) expect(size int, step func() int64) {
	c.s.t.Helper()
	got, err := c.read(step)
	if err = errors.Join(err, receive(c.s.t, c.ended)); err != nil || !bytes.Equal(got, c.s.data[:size]) {
		c.s.t.Fatalf("got %d bytes, want the %d that were sent: %v", len(got), size, err)
	}
}

func receive[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(limit):
		t.Fatal("timed out")
	}
	return value
}

// stall starts a download whose client reads nothing, and returns when the server waits for it.
func (s *server) stall(user string, size int) (c *client, allowance, held int) {
	c, filled := s.dial(), make(chan [2]int, 1)
	c.ask(size, false, func(e *exchange, body []byte) error {
		e.user = user
		rest := e.fill(body)
		backlog, unsent := e.held()
		filled <- [2]int{int(e.charge.Size()), backlog + unsent}
		return e.send(rest)
	})
	got := receive(s.t, filled)
	return c, got[0], got[1]
}

func TestBodiesArriveIntactUnderRandomPauses(t *testing.T) {
	for _, budget := range []int64{0, 128 << 20} {
		overBoth(t, budget, func(t *testing.T, s *server) {
			c := s.dial() // every response reuses it
			for seed := range uint64(12) {
				t.Log("seed", seed)
				reads, writes := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
				size := 1 + writes.IntN(1<<(12+seed))
				c.ask(size, seed%2 == 0, func(e *exchange, body []byte) error {
					for len(body) > 0 {
						window := bytes.Clone(body[:min(len(body), 1+writes.IntN(1<<writes.IntN(22)))])
						n, err := e.Offer(window, time.Now().Add(time.Duration(writes.IntN(3))*time.Millisecond))
						clear(window)
						if err == nil && n < len(window) {
							err = e.Wait(t.Context())
						}
						body = body[n:]
						if err != nil {
							return err
						}
					}
					return e.Finish()
				})
				c.expect(size, func() int64 {
					<-time.After(time.Duration(reads.IntN(4)) * time.Millisecond)
					return 1 + reads.Int64N(512<<10)
				})
			}
		})
	}
}

func TestAStalledClientHoldsLittleWithoutAnAllowance(t *testing.T) {
	overBoth(t, 0, func(t *testing.T, s *server) {
		c, _, held := s.stall("user", len(s.data))
		if held == 0 || held > smallBufferBytes+smallUnsent {
			t.Errorf("the process and the kernel hold %d bytes", held)
		}
		c.expect(len(s.data), atOnce)
	})
}

func TestAllowancesAreSharedAndReturned(t *testing.T) {
	overBoth(t, 4<<20, func(t *testing.T, s *server) {
		var stalled []*client
		for user, wants := range [][]bool{{true, true, true, true, true, false}, {true}} {
			for i, want := range wants {
				c, allowance, held := s.stall(strconv.Itoa(user), 3<<20)
				if allowance > 0 != want || held > max(allowance+64<<10, smallBufferBytes+smallUnsent) ||
					(want && held <= smallBufferBytes+smallUnsent) {
					t.Fatalf("download %d of user %d holds %d bytes, with an allowance of %d", i, user, held, allowance)
				}
				stalled = append(stalled, c)
			}
		}
		stalled[0].expect(3<<20, atOnce)
		stalled[1].tcp.Close()
		if err := receive(t, stalled[1].ended); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after a hang-up: %v", err)
		}
		if _, allowance, _ := s.stall("0", 3<<20); allowance == 0 {
			t.Error("no allowance, although two have ended")
		}
	})
}

func TestAllowancesShrinkBeforeAUserIsRefused(t *testing.T) {
	conn, last := &Conn{budget: fair.New(128 << 20)}, 0
	for {
		w := Writer{Config: Config{Conn: conn, Response: &exchange{user: "user"}}}
		w.Begin(1<<30, false)
		w.takeAllowance()
		if w.allowance == 0 {
			break
		}
		last = w.allowance
	}
	if last != minAllowance {
		t.Errorf("the last allowance has %d bytes, want %d", last, minAllowance)
	}
}

func TestOnlyAQuickClientBorrowsForALongPiece(t *testing.T) {
	for name, c := range map[string]struct {
		budget, written int64
		want            int
	}{
		"quick":     {8 << 20, earnBytes, largePiece},
		"unproven":  {8 << 20, 0, minAllowance / 2},
		"no budget": {1 << 20, earnBytes, minAllowance / 2},
	} {
		w := Writer{Config: Config{Conn: &Conn{budget: fair.New(c.budget)}, Response: &exchange{user: "user"}}, written: c.written}
		w.Begin(1<<30, false)
		w.takeAllowance()
		m, room := w.plan(4<<20, time.Time{})
		if paid := w.Conn.budget.Used(); room != c.want || paid != int64(m.allowed+room) {
			t.Errorf("%s: %d bytes pay for a piece of %d and %d in the kernel", name, paid, room, m.allowed)
		}
		w.observe()
		if w.Conn.budget.Used() != minAllowance {
			t.Errorf("%s: %d bytes stay charged without a backlog", name, w.Conn.budget.Used())
		}
	}
}

func TestAnAllowanceLastsUntilTheKernelHasSentItsBytes(t *testing.T) {
	overBoth(t, 1<<30, func(t *testing.T, s *server) {
		c, offered := s.dial(), make(chan *Conn, 1)
		c.ask(1<<20, false, func(e *exchange, body []byte) error {
			_, err := e.Offer(body, time.Time{})
			offered <- e.Conn
			err = errors.Join(err, e.Finish())
			if _, unsent := e.held(); unsent > smallUnsent {
				err = fmt.Errorf("the response has ended with %d bytes unsent", unsent)
			}
			return err
		})
		receive(t, offered)
		select {
		case err := <-c.ended:
			t.Fatalf("the response ended before its client had read anything: %v", err)
		case <-time.After(4 * patience):
		}
		if s.budget.Used() == 0 {
			t.Error("the unsent bytes are not charged")
		}
		c.expect(1<<20, atOnce)
	})
}

func TestASlowClientLosesItsAllowanceAndAFastOneRegainsIt(t *testing.T) {
	overBoth(t, 16<<20, func(t *testing.T, s *server) {
		c, filled := s.dial(), make(chan *Conn, 1)
		c.ask(len(s.data), false, func(e *exchange, body []byte) error {
			body = e.fill(body)
			filled <- e.Conn
			if err := e.Wait(t.Context()); err != nil || s.budget.Used() > 0 || e.delayed == 0 {
				return fmt.Errorf("after the stall: %d bytes charged, %d delays, error %w", s.budget.Used(), e.delayed, err)
			}
			n, err := e.Offer(body[:smallPiece], time.Unix(1, 0))
			if n != smallPiece || s.budget.Used() > 0 {
				return fmt.Errorf("after Wait: took %d bytes, %d charged, error %w", n, s.budget.Used(), err)
			}
			e.written = e.earnedAt // on a busy machine, no client is sure to be fast
			if _, err = e.Offer(body[n:n+1], time.Time{}); err == nil {
				err = e.Wait(t.Context())
			}
			e.written = e.earnedAt
			e.takeAllowance()
			if e.allowance == 0 {
				return fmt.Errorf("no allowance after it was earned: %w", err)
			}
			return e.send(body[n+1:])
		})
		conn := receive(t, filled)
		testwait.Until(t, "the low-water mark is small", func() bool {
			var mark int
			_ = conn.socket.Control(func(fd uintptr) { mark, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT) })
			return mark == smallLowWater
		})
		c.expect(len(s.data), atOnce)
	})
}

func TestAClientThatBreaksALimitIsReset(t *testing.T) {
	for name, step := range map[string]func() int64{
		"idle": nil,
		"minimum rate": func() int64 {
			<-time.After(10 * time.Millisecond)
			return 16 << 10
		},
	} {
		t.Run(name, func(t *testing.T) {
			overBoth(t, 4<<20, func(t *testing.T, s *server) {
				c := s.dial()
				c.ask(len(s.data), false, func(e *exchange, body []byte) error {
					e.IdleTimeout = time.Second
					if step != nil {
						e.MinRate = 1 << 30
					}
					return e.send(body)
				})
				var readErr error
				if step != nil {
					_, readErr = c.read(step)
				}
				if err := receive(t, c.ended); !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatalf("got %v, want a timeout", err)
				}
				if step == nil {
					_, readErr = c.read(atOnce)
				}
				if !errors.Is(readErr, syscall.ECONNRESET) { // so no orphaned socket keeps the bytes
					t.Errorf("the client got %v, want a reset", readErr)
				}
			})
		})
	}
}

// The kernel holds megabytes for this client, and wakes the writer less often than the idle time.
func TestASlowClientWithinTheLimitsFinishes(t *testing.T) {
	overBoth(t, 1<<30, func(t *testing.T, s *server) {
		c := s.dial()
		c.ask(len(s.data), false, func(e *exchange, body []byte) error {
			e.IdleTimeout, e.MinRate = 2*time.Second, 4<<10
			return e.send(body)
		})
		slowUntil := time.Now().Add(3 * time.Second)
		c.expect(len(s.data), func() int64 {
			if time.Now().After(slowUntil) {
				return atOnce()
			}
			<-time.After(50 * time.Millisecond)
			return 32 << 10
		})
	})
}

func TestWaitEndsWithItsContext(t *testing.T) {
	overBoth(t, 0, func(t *testing.T, s *server) {
		c, waited := s.dial(), make(chan error, 1)
		c.ask(len(s.data), false, func(e *exchange, body []byte) error {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			var err error
			for err == nil {
				body = e.fill(body)
				err = e.Wait(ctx)
			}
			waited <- err
			return e.send(body)
		})
		if err := receive(t, waited); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		c.expect(len(s.data), atOnce)
	})
}

func TestShortWritesShareOneSystemCall(t *testing.T) {
	overBoth(t, 128<<20, func(t *testing.T, s *server) {
		for _, c := range []struct {
			size, piece int
			fragments   bool
		}{{4 << 10, 4 << 10, false}, {48<<10 + 1, 16 << 10, false}, {60 << 10, 100, true}, {80 << 10, 16 << 10, false}} {
			client, calls := s.dial(), int64(0)
			client.ask(c.size, c.fragments, func(e *exchange, body []byte) error {
				before := s.calls.Load()
				for ; len(body) > c.piece; body = body[c.piece:] {
					if _, err := e.Offer(body[:c.piece], time.Time{}); err != nil {
						return err
					}
				}
				if s.calls.Load() != before {
					t.Errorf("%+v: bytes left before the body was complete", c)
				}
				err := e.send(body)
				calls = s.calls.Load() - before
				return err
			})
			// A new socket may refuse a part of a longer body.
			client.expect(c.size, atOnce)
			if calls != 1 && c.size < smallLowWater {
				t.Errorf("%+v: %d system calls", c, calls)
			}
		}
	})
}

// newPair returns the two ends of a connection, and as many bytes as the server's socket took.
func newPair(t *testing.T) (near *Conn, far net.Conn, written int) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if far, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	tcp, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		far.Close()
		tcp.Close()
	})
	if near, err = NewConn(tcp, nil); err != nil {
		t.Fatal(err)
	}
	_ = far.SetDeadline(time.Now().Add(limit))
	for n := 1; n > 0; written += n {
		_ = near.SetWriteDeadline(time.Now().Add(4 * patience))
		n, _ = near.Write(make([]byte, 1<<20))
	}
	return near, far, written
}

func TestCloseLeavesNoUnsentBytesInTheKernel(t *testing.T) {
	near, far, _ := newPair(t)
	near.AwaitSent(patience)
	near.Close()
	if _, err := io.Copy(io.Discard, far); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a client that did not read in time got %v, want a reset", err)
	}

	near, far, written := newPair(t)
	go func() {
		near.AwaitSent(limit)
		near.Close()
	}()
	if n, err := io.Copy(io.Discard, far); err != nil || n != int64(written) {
		t.Errorf("a client that read in time got %d of %d bytes: %v", n, written, err)
	}
}

func TestAClosingConnectionWaitsWhileItsClientReads(t *testing.T) {
	const idle = 2 * time.Second
	near, far, written := newPair(t)
	near.setLowWaterLocked(maxAllowance) // a long tail, of which the client can take many parts
	_ = near.SetWriteDeadline(time.Now().Add(4 * patience))
	more, _ := near.Write(make([]byte, maxAllowance))
	go func() {
		near.AwaitSent(idle)
		near.Close()
	}()
	var got int64
	for range 10 {
		<-time.After(idle / 8)
		n, _ := io.CopyN(io.Discard, far, int64(more/20)) // an error comes again below
		got += n
	}
	if n, err := io.Copy(io.Discard, far); err != nil || got+n != int64(written+more) {
		t.Errorf("got %d of %d bytes: %v", got+n, written+more, err)
	}
}

// crypto/tls writes by itself when it closes the connection, and when the client updates its keys.
func TestOtherWritesNeitherBlockNorGrowWithoutBound(t *testing.T) {
	near, _, _ := newPair(t)
	near.pace(mode{})
	waiting, ended := make(chan struct{}, 1), make(chan error, 1)
	near.tryAll = func(fd uintptr) bool {
		select {
		case waiting <- struct{}{}:
		default:
		}
		return near.writeAll(fd)
	}
	_, err := near.Write(make([]byte, smallBufferBytes))
	go func() {
		_, err := near.flush(limit)
		ended <- err
	}()
	receive(t, waiting)
	for n := 0; err == nil && n < 1<<20; n += 27 {
		_, err = near.Write(make([]byte, 27))
	}
	near.Close()
	if flushErr := receive(t, ended); !errors.Is(err, errOverflow) || flushErr == nil {
		t.Errorf("Write: %v; flush: %v", err, flushErr)
	}
}
