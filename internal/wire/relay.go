package wire

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	relayVersion     = 1
	relayRequestSize = 8 // bytes: version, 3 reserved, node

	// A caller needs up to 259 connections to one peer. Each costs the relay two descriptors and two buffers.
	maxRelayedPerCaller = 576
	maxRelayed          = 2 * maxRelayedPerCaller
	relayBuffer         = 32 << 10 // bytes

	relayLinger = 10 * time.Second // how long one direction may go on after the other has ended
)

func appendRelayRequest(dst []byte, target ident.Node) []byte {
	return binary.LittleEndian.AppendUint32(append(dst, relayVersion, 0, 0, 0), uint32(target))
}

func readRelayRequest(r io.Reader) (target ident.Node, err error) {
	var b [relayRequestSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, err
	}
	if binary.LittleEndian.Uint32(b[:]) != relayVersion {
		return 0, oerr.Errorf("wire.relay", oerr.InvalidArgument, "request starts with %x, expected version %d", b[:4], relayVersion)
	}
	return ident.Node(binary.LittleEndian.Uint32(b[4:])), nil
}

// appendRelayReply appends the length of the refusal, which is 0 for nil, and the refusal.
func appendRelayReply(dst []byte, refusal error) []byte {
	var body []byte
	if refusal != nil {
		body = AppendError(nil, refusal)
	}
	return append(binary.LittleEndian.AppendUint16(dst, uint16(len(body))), body...)
}

// readRelayReply returns nil if the relay has connected.
func readRelayReply(r io.Reader) error {
	var b [2]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return err
	}
	body := make([]byte, binary.LittleEndian.Uint16(b[:]))
	if len(body) == 0 {
		return nil
	}
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	return ParseError("wire.relay", body)
}

// dialRelay asks via for a stream to target.
//
// TLS protects only the request and the reply. Both sides then use the socket below it, because the stream
// authenticates itself and need not be encrypted twice. TLS cannot have read ahead: the caller is silent
// until the reply, and the target until the caller speaks.
func (ps *Paths) dialRelay(ctx context.Context, via, target ident.Node, timeout time.Duration) (*net.TCPConn, error) {
	addr, ok := ps.cfg.Resolve(via)
	if !ok {
		return nil, fmt.Errorf("through node %d: no address is known", via)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+DefaultTLSTimeout)
	defer cancel()
	conn, err := DialTLS(ctx, ps.cfg.Names, addr, ps.cfg.TLS(via, ALPNRelay), ALPNRelay, timeout, max(timeout, DefaultTLSTimeout))
	if err != nil {
		return nil, fmt.Errorf("through node %d: %w", via, err)
	}
	raw := socket(conn)
	err = closeOnError(ctx, raw, func() error {
		if _, err := conn.Write(appendRelayRequest(nil, target)); err != nil {
			return err
		}
		return readRelayReply(conn)
	})
	if err != nil {
		return nil, fmt.Errorf("through node %d: %w", via, err)
	}
	return raw, nil
}

// closeOnError runs f, which uses c, and closes c if f fails or ctx ends first.
func closeOnError(ctx context.Context, c io.Closer, f func() error) error {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	err := f()
	if !stop() {
		return ctx.Err()
	}
	if err != nil {
		_ = c.Close() // err says more
	}
	return err
}

// socket returns the TCP connection below c, or nil.
func socket(c net.Conn) *net.TCPConn {
	if t, ok := c.(*tls.Conn); ok {
		if b, ok := t.NetConn().(*BatchConn); ok {
			return b.TCP()
		}
	}
	return nil
}

// serveRelay connects a member to another member, and copies bytes until either closes.
func (ps *Paths) serveRelay(ctx context.Context, c net.Conn, caller Peer) {
	near := socket(c)
	if near == nil || c.SetDeadline(time.Now().Add(DefaultHandshakeTimeout+ps.cfg.DialTimeout)) != nil {
		return
	}
	defer func() { _ = near.Close() }() // before the server's TLS alert, which would end up in the stream
	var far *net.TCPConn
	target, err := readRelayRequest(c)
	if err == nil {
		err = ps.relaying.add(caller.Node)
	}
	if err == nil {
		defer ps.relaying.remove(caller.Node)
		far, err = ps.dialTarget(ctx, caller.Node, target)
	}
	if err != nil {
		_, _ = c.Write(appendRelayReply(nil, err)) // the caller fails either way
		return
	}
	defer func() { _ = far.Close() }()
	defer context.AfterFunc(ctx, func() { _ = far.Close() })()
	if _, err := c.Write(appendRelayReply(nil, nil)); err != nil || c.SetDeadline(time.Time{}) != nil {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { forward(far, near) })
	forward(near, far)
	wg.Wait()
}

// dialTarget connects only to a member that answers this node's direct probes. So a caller cannot choose an
// address, relays never form a chain, and a dead node is refused without a dial.
func (ps *Paths) dialTarget(ctx context.Context, caller, target ident.Node) (*net.TCPConn, error) {
	const op = "wire.relay"
	addr, known := ps.cfg.Resolve(target)
	if !known || target == caller || ps.Path(target).State != PathDirect {
		return nil, oerr.Errorf(op, oerr.Unavailable, "node %d has no direct path to node %d", ps.cfg.Self, target)
	}
	far, err := DialTCP(ctx, ps.cfg.Names, addr, ps.cfg.DialTimeout)
	if err != nil {
		if p := ps.lookup(target); p != nil {
			p.reprobe()
		}
		return nil, oerr.E(op, oerr.Unavailable, err)
	}
	return far, nil
}

// forward copies one direction and passes its end on, whatever the cause. The other direction may still
// hold an answer, so it gets relayLinger to finish.
func forward(dst, src *net.TCPConn) {
	// The wrappers prevent splice(2), for which Go holds a pipe, two more descriptors, even while idle.
	_, _ = io.CopyBuffer(struct{ io.Writer }{dst}, struct{ io.Reader }{src}, make([]byte, relayBuffer))
	_ = dst.CloseWrite()
	end := time.Now().Add(relayLinger)
	_ = dst.SetDeadline(end)
	_ = src.SetDeadline(end)
}

// relayCount bounds the connections that a node relays.
type relayCount struct {
	mu       sync.Mutex
	total    int
	byCaller map[ident.Node]int
}

func (r *relayCount) add(caller ident.Node) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.total >= maxRelayed || r.byCaller[caller] >= maxRelayedPerCaller {
		return oerr.Errorf("wire.relay", oerr.Busy, "already relaying %d connections, %d of them for node %d",
			r.total, r.byCaller[caller], caller)
	}
	if r.byCaller == nil {
		r.byCaller = map[ident.Node]int{}
	}
	r.total++
	r.byCaller[caller]++
	return nil
}

func (r *relayCount) remove(caller ident.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total--
	r.byCaller[caller]--
}
