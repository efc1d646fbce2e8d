package wire_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testport"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
	"objstore/internal/wire/wiretest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is what a loaded machine may take for anything that has to happen. No limit of the product is shorter here unless
// it is what is tested.
const patience = time.Minute

// pair is node 1 calling node 2.
type pair struct {
	pki    *wiretest.PKI
	server *wire.Server
	client *wire.Client
	addr   string
}

func newPair(t testing.TB, sc wire.ServerConfig, cc wire.ClientConfig) *pair {
	t.Helper()
	p := &pair{pki: wiretest.New(t)}
	sc.Self, sc.TLS, sc.PeerOf = 2, p.pki.Server(2), wiretest.PeerOf
	if sc.HandshakeTimeout == 0 {
		sc.HandshakeTimeout = patience
	}
	s, err := wire.NewServer(sc)
	if err != nil {
		t.Fatal(err)
	}
	p.server = s
	p.addr = listen(t, s)
	s.Handle(wire.MethodPing, wire.RoleNode, func(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) { return req, nil })
	cfg := p.pki.Client(1)
	cc.Self, cc.DialTimeout, cc.TLSTimeout = 1, patience, patience
	cc.TLS = func(ident.Node) *tls.Config { return cfg }
	cc.PeerOf = wiretest.PeerOf
	if cc.Resolve == nil {
		cc.Resolve = func(n ident.Node) (string, bool) { return p.addr, n == 2 }
	}
	if p.client, err = wire.NewClient(cc); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.client.Close(); p.server.Close() })
	return p
}

func listen(t testing.TB, s *wire.Server) string {
	t.Helper()
	l, err := net.Listen("tcp", testport.Reserve(t))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Close()
		if err := <-done; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	return l.Addr().String()
}

func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestCallsOfEverySizeComeBackWhole(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	for _, n := range []int{0, 1, 19, 4096, 16<<10 - 1, 16 << 10, 16<<10 + 1, 100_000, 1 << 20, wire.DefaultMaxFrame} {
		req := make([]byte, n)
		rand.NewChaCha8([32]byte{byte(n)}).Read(req)
		got, err := p.client.Call(within(t, patience), 2, wire.MethodPing, req)
		if err != nil || !bytes.Equal(got, req) {
			t.Fatalf("echo of %d bytes: got %d bytes, error %v", n, len(got), err)
		}
	}
}

func TestManyCallsShareOneConnectionAndGetTheirOwnAnswers(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	var wg sync.WaitGroup
	for g := range 16 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(g)))
			for i := range 100 {
				req := make([]byte, 8+rng.IntN(40_000))
				binary.LittleEndian.PutUint64(req, uint64(g*1000+i))
				got, err := p.client.Call(within(t, patience), 2, wire.MethodPing, req)
				if err != nil || !bytes.Equal(got, req) {
					t.Errorf("caller %d call %d: %d bytes, error %v", g, i, len(got), err)
					return
				}
			}
		})
	}
	wg.Wait()
	if n := p.server.Metrics().Accepted; n != 1 {
		t.Errorf("%d connections were made, expected 1", n)
	}
}

func TestErrorsKeepTheirKindAndCorruptMarker(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	var answer atomic.Pointer[error]
	p.server.Handle(wire.MethodQuery, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) { return nil, *answer.Load() })
	for k := oerr.Internal; k <= oerr.Closed; k++ {
		var err error = oerr.Errorf("far", k, "something %d", k)
		answer.Store(&err)
		_, got := p.client.Call(within(t, patience), 2, wire.MethodQuery, nil)
		if oerr.KindOf(got) != k || oerr.IsCorrupt(got) != (k == oerr.Corrupt) {
			t.Errorf("kind %v came back as %v (%v)", k, oerr.KindOf(got), got)
		}
	}
	var err error = oerr.E("outer", oerr.Unavailable, oerr.Errorf("inner", oerr.Corrupt, "bad block"))
	answer.Store(&err)
	_, got := p.client.Call(within(t, patience), 2, wire.MethodQuery, nil)
	if !oerr.Is(got, oerr.Unavailable) || !oerr.IsCorrupt(got) {
		t.Errorf("a Corrupt marker below Unavailable came back as %v, corrupt %v", got, oerr.IsCorrupt(got))
	}
}

func TestOneWayMessagesArriveInOrder(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	const n = 5000
	var got []uint32
	done := make(chan struct{})
	p.server.Handle(wire.MethodRaft, wire.RoleNode, func(_ context.Context, peer wire.Peer, msg []byte) ([]byte, error) {
		if peer.Node != 1 {
			t.Errorf("message from node %d, expected 1", peer.Node)
		}
		if got = append(got, binary.LittleEndian.Uint32(msg)); len(got) == n {
			close(done)
		}
		return nil, nil
	})
	for i := range n {
		if !p.client.Send(2, wire.MethodRaft, binary.LittleEndian.AppendUint32(nil, uint32(i))) {
			t.Fatalf("message %d was dropped: %+v", i, p.client.Metrics().Dropped)
		}
	}
	select {
	case <-done:
	case <-time.After(patience):
		t.Fatalf("not all messages arrived in %v", patience)
	}
	for i, v := range got {
		if v != uint32(i) {
			t.Fatalf("message %d arrived at place %d", v, i)
		}
	}
}

func TestCallsToSelfNeedNoConnection(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	got := make(chan string, 4)
	p.server.Handle(wire.MethodRaft, wire.RoleNode, func(_ context.Context, peer wire.Peer, msg []byte) ([]byte, error) {
		got <- fmt.Sprintf("%d:%s", peer.Node, msg)
		return nil, nil
	})
	c, err := wire.NewClient(wire.ClientConfig{Self: 2, Local: p.server, TLS: func(ident.Node) *tls.Config { return nil },
		Resolve: func(ident.Node) (string, bool) { return "", false }})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	req := []byte("hello")
	reply, err := c.Call(within(t, patience), 2, wire.MethodPing, req)
	if err != nil || string(reply) != "hello" {
		t.Fatalf("call to self: %q, %v", reply, err)
	}
	req[0] = 'j' // the request may be reused: the reply must not be its memory
	if string(reply) != "hello" {
		t.Error("the reply shares the request's memory")
	}
	c.Send(2, wire.MethodRaft, []byte("a"))
	c.Send(2, wire.MethodRaft, []byte("b"))
	if a, b := <-got, <-got; a != "2:a" || b != "2:b" {
		t.Errorf("messages to self: %s, %s", a, b)
	}
	if n := p.server.Metrics().Accepted; n != 0 {
		t.Errorf("%d connections were made, expected none", n)
	}
}

func TestDeadlineEndsTheCallAndTheHandler(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	ended := make(chan error, 8)
	p.server.Handle(wire.MethodQuery, wire.RoleNode, func(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
		<-ctx.Done()
		ended <- ctx.Err()
		return nil, ctx.Err()
	})
	if _, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil); err != nil {
		t.Fatal(err) // the connection is up: the deadline is the call's alone
	}
	for d, told := 200*time.Millisecond, false; !told; d *= 4 { // a short one may be over before the request is sent
		start := time.Now()
		_, err := p.client.Call(within(t, d), 2, wire.MethodQuery, nil)
		if !oerr.Is(err, oerr.DeadlineExceeded) || time.Since(start) > patience {
			t.Errorf("after %v: %v, expected the deadline's end", time.Since(start), err)
		}
		select {
		case err := <-ended:
			if told = true; !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the handler's context ended with %v", err)
			}
		case <-time.After(d):
			if d > patience/4 {
				t.Fatal("the handler's context did not end")
			}
		}
	}
	if _, err := p.client.Call(context.Background(), 2, wire.MethodPing, nil); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("a call without a deadline: %v", err)
	}
}

func TestAnUnreachableNodeFailsFastAndThenAtOnce(t *testing.T) {
	const nobody = "127.0.0.1:1" // nor is it a port that others are given
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{MaxBackoff: time.Hour, Resolve: func(ident.Node) (string, bool) { return nobody, true }})
	for i := range 50 {
		if _, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil); !oerr.Is(err, oerr.Unavailable) {
			t.Fatalf("call %d: %v, expected unavailable", i, err)
		}
	}
	testwait.Until(t, "few dials", func() bool { return p.client.Metrics().Dials < 30 })
	p.client.Reset(2)
	before := p.client.Metrics().Dials
	p.client.Call(within(t, patience), 2, wire.MethodPing, nil)
	if p.client.Metrics().Dials != before+1 {
		t.Error("Reset did not allow a dial at once")
	}
}

func TestABrokenConnectionFailsItsCallsAndIsDialledAgain(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	entered := make(chan struct{})
	p.server.Handle(wire.MethodQuery, wire.RoleNode, func(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
		close(entered)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	result := make(chan error, 1)
	go func() {
		_, err := p.client.Call(within(t, patience), 2, wire.MethodQuery, nil)
		result <- err
	}()
	<-entered
	p.server.Close()
	if err := <-result; !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("call on a broken connection: %v, expected unavailable", err)
	}
	s2, err := wire.NewServer(wire.ServerConfig{TLS: p.pki.Server(2), PeerOf: wiretest.PeerOf})
	if err != nil {
		t.Fatal(err)
	}
	s2.Handle(wire.MethodPing, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) { return nil, nil })
	p.addr = listen(t, s2)
	testwait.Until(t, "a call to the restarted node", func() bool {
		_, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil)
		return err == nil
	})
}

func TestAnotherNodeAtTheAddressIsNotBelieved(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{Resolve: nil})
	cfg := p.pki.Client(1)
	c, err := wire.NewClient(wire.ClientConfig{Self: 1, Resolve: func(ident.Node) (string, bool) { return p.addr, true },
		TLS: func(ident.Node) *tls.Config { return cfg }, PeerOf: wiretest.PeerOf, DialTimeout: patience, TLSTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Call(within(t, patience), 3, wire.MethodPing, nil); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("call to node 3 answered by node 2: %v", err)
	}
	if c.Metrics().DialErrors[wire.ReasonWrongNode] != 1 {
		t.Errorf("dial errors: %v", c.Metrics().DialErrors)
	}
}

func TestMoreThanMaxConcurrentCallsAreBusy(t *testing.T) {
	p := newPair(t, wire.ServerConfig{MaxConcurrent: 2}, wire.ClientConfig{})
	release := make(chan struct{})
	free := sync.OnceFunc(func() { close(release) })
	t.Cleanup(free)
	var running atomic.Int32
	p.server.Handle(wire.MethodQuery, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		running.Add(1)
		<-release
		return nil, nil
	})
	results := make(chan error, 2)
	for range 2 {
		go func() {
			_, err := p.client.Call(within(t, patience), 2, wire.MethodQuery, nil)
			results <- err
		}()
	}
	testwait.Until(t, "two calls running", func() bool { return running.Load() == 2 })
	if _, err := p.client.Call(within(t, patience), 2, wire.MethodQuery, nil); !oerr.Is(err, oerr.Busy) {
		t.Errorf("third call: %v, expected busy", err)
	}
	free()
	for range 2 {
		if err := <-results; err != nil {
			t.Errorf("admitted call: %v", err)
		}
	}
}

func TestRequestsInFlightAreBoundedInBytes(t *testing.T) {
	const frame = 100 << 10
	p := newPair(t, wire.ServerConfig{MaxInFlight: 3 * frame}, wire.ClientConfig{})
	release := make(chan struct{})
	free := sync.OnceFunc(func() { close(release) })
	t.Cleanup(free)
	var running atomic.Int32
	p.server.Handle(wire.MethodQuery, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		running.Add(1)
		<-release
		return nil, nil
	})
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if _, err := p.client.Call(within(t, patience), 2, wire.MethodQuery, make([]byte, frame)); err != nil {
				t.Error(err)
			}
		})
	}
	testwait.Until(t, "three calls running", func() bool { return running.Load() >= 3 })
	// The fourth is not read before one of the three ends; give a wrong implementation the time to show itself.
	<-time.After(50 * time.Millisecond)
	if n := running.Load(); n != 3 {
		t.Errorf("%d calls of %d bytes are in flight, expected 3", n, frame)
	}
	free()
	wg.Wait()
}

func TestWhoMayCallWhat(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	p.server.Handle(wire.MethodJoin, wire.RoleNone, func(_ context.Context, peer wire.Peer, req []byte) ([]byte, error) {
		return fmt.Appendf(nil, "role %d node %d: %s", peer.Role, peer.Node, req), nil
	})
	call := func(cfg *tls.Config, alpn string, m wire.Method) (string, error) {
		r, err := wire.CallOnce(within(t, patience), nil, p.addr, cfg, alpn, m, []byte("x"))
		return string(r), err
	}
	if r, err := call(p.pki.Client(0), wire.ALPNJoin, wire.MethodJoin); err != nil || r != "role 0 node 0: x" {
		t.Errorf("join without a certificate: %q, %v", r, err)
	}
	if r, err := call(p.pki.Client(7), wire.ALPNJoin, wire.MethodJoin); err != nil || r != "role 0 node 0: x" {
		t.Errorf("join with a certificate gets no role by it: %q, %v", r, err)
	}
	if _, err := call(p.pki.Client(7), wire.ALPNRPC, wire.MethodPing); err != nil {
		t.Errorf("ping with a certificate: %v", err)
	}
	denied := []struct {
		name string
		cfg  *tls.Config
		alpn string
		m    wire.Method
		kind oerr.Kind
	}{
		{"ping without a certificate on the join protocol", p.pki.Client(0), wire.ALPNJoin, wire.MethodPing, oerr.PermissionDenied},
		{"join without a certificate on the rpc protocol", p.pki.Client(0), wire.ALPNRPC, wire.MethodJoin, oerr.Unavailable},
		{"a certificate that names no node", p.pki.Stranger(), wire.ALPNRPC, wire.MethodPing, oerr.Unavailable},
		{"a certificate of another authority", wiretest.New(t).Client(1), wire.ALPNRPC, wire.MethodPing, oerr.Unavailable},
		{"a protocol nobody serves", p.pki.Client(7), wire.ALPNShard, wire.MethodPing, oerr.Unavailable},
		{"an unknown method", p.pki.Client(7), wire.ALPNRPC, 63, oerr.NotImplemented},
		{"a method beyond the table", p.pki.Client(7), wire.ALPNRPC, 60000, oerr.NotImplemented},
	}
	for _, c := range denied {
		if r, err := call(c.cfg, c.alpn, c.m); !oerr.Is(err, c.kind) {
			t.Errorf("%s: got %q, %v, expected %v", c.name, r, err, c.kind)
		}
	}
	testwait.Until(t, "refusals counted", func() bool {
		m := p.server.Metrics()
		return m.Denied == 1 && m.Ended[wire.ReasonIdentity] >= 1 && m.Ended[wire.ReasonProtocol] >= 1 && m.Ended[wire.ReasonHandshake] >= 1
	})
}

func TestAConnectionWithoutACertificateIsForOneCall(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	var calls atomic.Int32
	p.server.Handle(wire.MethodJoin, wire.RoleNone, func(context.Context, wire.Peer, []byte) ([]byte, error) { calls.Add(1); return nil, nil })
	c, err := wire.DialTLS(within(t, patience), nil, p.addr, p.pki.Client(0), wire.ALPNJoin, patience, patience)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	frame := func(id byte) []byte { // a request without a payload, docs/formats/internode.md
		f := make([]byte, 20)
		f[4], f[6], f[8], f[18] = 1, byte(wire.MethodJoin), id, 1 // 65 s
		return f
	}
	c.SetDeadline(time.Now().Add(patience))
	if _, err := c.Write(append([]byte("OBJR\x01\x00\x00\x00"), frame(1)...)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(c, make([]byte, 20)); err != nil {
		t.Fatal("no answer to the first call:", err)
	}
	if _, err := c.Write(frame(2)); err != nil {
		t.Fatal(err)
	}
	if n, err := io.ReadFull(c, make([]byte, 20)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the second call was answered with %d bytes and %v, expected the end of the connection", n, err)
	}
	if n := calls.Load(); n != 1 {
		t.Errorf("%d calls were handled", n)
	}
}

func TestGarbageIsClosedAndCounted(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	send := func(p *pair, b string) {
		t.Helper()
		c, err := net.Dial("tcp", p.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		io.WriteString(c, b)
		c.SetReadDeadline(time.Now().Add(patience))
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%q: the connection was not closed", b)
		}
	}
	send(p, "GET / HTTP/1.1\r\n\r\n")
	testwait.Until(t, "plaintext refused", func() bool { return p.server.Metrics().Ended[wire.ReasonPlaintext] == 1 })
	p.server.HandlePlain("objshrd1", func(context.Context, net.Conn) {})
	send(p, "GET / HTTP/1.1\r\n\r\n")
	send(p, "objshrdX")
	testwait.Until(t, "garbage counted", func() bool { return p.server.Metrics().Ended[wire.ReasonGarbage] == 2 })
	send(p, "\x16\x03\x01garbage")
	testwait.Until(t, "a handshake that is none counted", func() bool { return p.server.Metrics().Ended[wire.ReasonHandshake] == 1 })
	impatient := newPair(t, wire.ServerConfig{HandshakeTimeout: 200 * time.Millisecond}, wire.ClientConfig{})
	send(impatient, "\x16\x03\x01") // and then nothing: the handshake deadline ends it
	send(impatient, "")
	testwait.Until(t, "silence counted", func() bool { return impatient.server.Metrics().Ended[wire.ReasonHandshake] == 2 })

	conn, err := wire.DialTLS(within(t, patience), nil, p.addr, p.pki.Client(1), wire.ALPNRPC, patience, patience)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.NetConn().Close()
	conn.Write(bytes.Repeat([]byte("x"), 100))
	conn.SetReadDeadline(time.Now().Add(patience))
	if _, err := conn.Read(make([]byte, 1)); err == nil {
		t.Error("garbage inside TLS got an answer")
	}
	testwait.Until(t, "garbage in TLS counted", func() bool { return p.server.Metrics().Ended[wire.ReasonGarbage] == 3 })
	if _, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil); err != nil {
		t.Errorf("a good call afterwards: %v", err)
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	p := newPair(t, wire.ServerConfig{MaxPending: 2, MaxConns: 4}, wire.ClientConfig{})
	for range 3 {
		c, err := net.Dial("tcp", p.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	testwait.Until(t, "third silent connection refused", func() bool { return p.server.Metrics().Ended[wire.ReasonTooManyNew] == 1 })
	if n := p.server.Metrics().Conns; n != 2 {
		t.Errorf("%d connections are open, expected 2", n)
	}
}

func TestIdleConnectionsCloseAndComeBack(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	ping := func() {
		t.Helper()
		if _, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil); err != nil {
			t.Fatal(err)
		}
	}
	ping()
	p.client.CloseIdle()
	testwait.Until(t, "connection closed at both ends", func() bool { return p.server.Metrics().Conns == 0 && p.client.Metrics().Conns == 0 })
	ping()
}

func TestAPeerThatDoesNotReadCannotHoldMemoryOrBlockSend(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{MaxQueued: 1 << 20})
	block := make(chan struct{})
	p.server.Handle(wire.MethodRaft, wire.RoleNode, func(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
		select {
		case <-block:
		case <-ctx.Done():
		}
		return nil, nil
	})
	dropped := false
	for i := 0; i < 2000 && !dropped; i++ { // 128 MiB, far above what sockets buffer
		dropped = !p.client.Send(2, wire.MethodRaft, make([]byte, 64<<10))
	}
	// One that waits for room gets it never, or when the connection is given up: then that is the reason.
	if !dropped || p.client.Metrics().Dropped[wire.ReasonQueueFull] != 1 {
		t.Errorf("dropped %v, metrics %v", dropped, p.client.Metrics().Dropped)
	}
	// Calls have a connection of their own.
	if _, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil); err != nil {
		t.Errorf("a call beside a full one-way queue: %v", err)
	}
	close(block)
}
