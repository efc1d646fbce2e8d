package wire

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/ident"
)

const (
	reportVersion = 1
	maxProbeBytes = 9000   // a jumbo frame
	probeDeadline = 60_000 // milliseconds, in the frame; the handler does not wait for anything
	// maxClockTrip bounds the error of a clock's reading, well below medianclock.Tolerance.
	maxClockTrip = 2 * time.Second
)

// probe is a connection that carries only pings, so that no other call can delay them.
type probe struct {
	via  ident.Node // 0 if direct
	conn *tls.Conn  // nil before the first ping and after a failed one
	sent uint64
}

func (pr *probe) close() {
	if pr != nil && pr.conn != nil {
		_ = pr.conn.NetConn().Close() // a TLS alert could block on a dead link
		pr.conn = nil
	}
}

// ping connects if needed, exchanges one full-size packet in each direction, and records the peer's report.
// A link with a wrong MTU passes small packets only, and would otherwise look healthy.
func (ps *Paths) ping(ctx context.Context, p *path, pr *probe) error {
	began := time.Now()
	var lead []byte
	if pr.conn == nil {
		addr, ok := ps.cfg.Resolve(p.node)
		if !ok {
			return errors.New("no address is known")
		}
		raw, err := ps.connect(ctx, p.node, pr.via, addr, ps.cfg.DialTimeout)
		if err != nil {
			return err
		}
		pr.conn, err = Handshake(ctx, raw, ps.cfg.TLS(p.node, ALPNRPC), ALPNRPC, DefaultTLSTimeout+ps.slack())
		if pr.via == 0 && ctx.Err() == nil {
			ps.cfg.Names.Verified(addr, raw, err == nil)
		}
		if err != nil {
			return err
		}
		lead = []byte(preamble)
	}
	size := segmentSize(pr.conn)
	asked := time.Now()
	reply, err := pr.call(ctx, lead, MethodPing, size)
	if err != nil {
		pr.close()
		return fmt.Errorf("ping of %d bytes: %w", size, err)
	}
	reaches, nowMS := parseReport(reply)
	ps.recordReport(p, reaches)
	if nowMS == 0 && ps.cfg.OnClock != nil { // The peer runs release 0.6.
		asked = time.Now()
		reply, _ = pr.call(ctx, nil, MethodClock, 0) // The next ping finds out if the connection has failed.
		nowMS = parseClock(reply)
	}
	ps.recordClock(p.node, nowMS, time.Since(asked))
	p.answerTime.Store(int64(time.Since(began)))
	return nil
}

// recordClock passes on the clock of an answer that took this long, unless it has none or is late.
func (ps *Paths) recordClock(node ident.Node, nowMS int64, took time.Duration) {
	if nowMS != 0 && took <= maxClockTrip && ps.cfg.OnClock != nil {
		ps.cfg.OnClock(node, nowMS+took.Milliseconds()/2)
	}
}

// call sends lead and a request of size zeros, and returns the reply.
func (pr *probe) call(ctx context.Context, lead []byte, m Method, size int) (reply []byte, err error) {
	pr.sent++
	frame := append(lead, make([]byte, headerSize+size)...)
	header{length: uint32(size), kind: kindRequest, method: m, id: pr.sent, deadline: probeDeadline}.put(frame[len(lead):])
	err = closeOnError(ctx, pr.conn.NetConn(), func() (err error) {
		reply, err = exchange(pr.conn, pr.sent, frame)
		return err
	})
	return reply, err
}

// segmentSize returns the largest TCP payload of c, up to maxProbeBytes.
func segmentSize(c *tls.Conn) int {
	size := maxProbeBytes
	if raw, err := socket(c).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // on failure the default is large enough
			if mss, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG); err == nil && mss > 0 {
				size = min(size, mss)
			}
		})
	}
	return size
}

// handlePing answers an empty request with an empty reply. Any other gets a report of the nodes that this
// node reaches directly and of its wall clock, padded to the request's length.
func (ps *Paths) handlePing(_ context.Context, from Peer, req []byte) ([]byte, error) {
	if len(req) == 0 {
		return nil, nil
	}
	if p := ps.lookup(from.Node); p != nil {
		p.mu.Lock()
		p.mu.heard = time.Now()
		p.mu.Unlock()
	}
	var direct []ident.Node
	for _, p := range ps.all() {
		if p.get().State == PathDirect {
			direct = append(direct, p.node)
		}
	}
	return encodeReport(direct, time.Now().UnixMilli(), min(len(req), maxProbeBytes)), nil
}

func encodeReport(direct []ident.Node, nowMS int64, size int) []byte {
	b := binary.LittleEndian.AppendUint16(append(make([]byte, 0, size), reportVersion), uint16(len(direct)))
	for _, node := range direct {
		b = binary.LittleEndian.AppendUint32(b, uint32(node))
	}
	b = appendClock(b, nowMS)
	return b[:max(len(b), size)]
}

func appendClock(b []byte, nowMS int64) []byte {
	return binary.LittleEndian.AppendUint64(b, uint64(nowMS))
}

// parseClock returns 0 if b holds no clock.
func parseClock(b []byte) int64 {
	if len(b) < 8 {
		return 0
	}
	return int64(binary.LittleEndian.Uint64(b))
}

// parseReport returns the nodes in a report, sorted, and its clock. Anything else has neither.
func parseReport(b []byte) (nodes []ident.Node, nowMS int64) {
	if len(b) < 3 || b[0] != reportVersion {
		return nil, 0
	}
	n, b := int(binary.LittleEndian.Uint16(b[1:])), b[3:]
	if len(b) < 4*n {
		return nil, 0
	}
	nodes = make([]ident.Node, n)
	for i := range nodes {
		nodes[i] = ident.Node(binary.LittleEndian.Uint32(b[4*i:]))
	}
	slices.Sort(nodes)
	return nodes, parseClock(b[4*n:])
}

// recordReport stores what p reaches, and rechecks the unreachable peers to which it now offers a path.
func (ps *Paths) recordReport(p *path, reaches []ident.Node) {
	p.mu.Lock()
	before := p.mu.reaches
	p.mu.reaches = reaches
	p.mu.Unlock()
	for _, node := range reaches {
		if _, had := slices.BinarySearch(before, node); !had && ps.Path(node).State == PathUnreachable {
			ps.Recheck(node)
		}
	}
}

// relaysTo returns the direct peers that report a direct path to target.
func (ps *Paths) relaysTo(target ident.Node) []ident.Node {
	var relays []ident.Node
	for _, p := range ps.all() {
		p.mu.Lock()
		if _, ok := slices.BinarySearch(p.mu.reaches, target); ok && p.mu.State == PathDirect {
			relays = append(relays, p.node)
		}
		p.mu.Unlock()
	}
	return relays
}
