package wire

import (
	"context"
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

const (
	smallSegmentBytes = 536 // every IP network carries it (RFC 9293, 3.7.1)
	maxCountedConns   = 32  // in one call of Segments; the others are counted later
)

// Segments returns how many TCP segments were sent directly to node since the last call, and how many
// of them were lost. A retransmission that the peer has reported as a duplicate is no loss.
func (ps *Paths) Segments(node ident.Node) (sent, lost int) {
	p := ps.lookup(node)
	if p == nil {
		return 0, 0
	}
	var conns []*Conn
	p.mu.Lock()
	for c := range p.mu.conns {
		if c.via == 0 && len(conns) < maxCountedConns {
			conns = append(conns, c)
		}
	}
	p.mu.Unlock()
	for _, c := range conns {
		raw, err := c.SyscallConn()
		if err != nil {
			continue
		}
		_ = raw.Control(func(fd uintptr) { // it fails if c has been closed
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				needed := info.Total_retrans - info.Dsack_dups
				sent += int(info.Data_segs_out - c.sent.Swap(info.Data_segs_out))
				lost += int(int32(needed - c.lost.Swap(needed)))
			}
		})
	}
	return sent, max(lost, 0)
}

// watchMTU keeps Path.LargeLost current while the direct path fails. The large probe must time out
// between two small ones that pass, so that a peer that stops or starts is not taken for a wrong MTU.
func (ps *Paths) watchMTU(ctx context.Context, p *path) {
	for retry.Pause(ctx, cadence.Align(ps.cfg.Interval)) {
		if state := p.get().State; state != PathRelayed && state != PathUnreachable {
			continue
		}
		lost := ps.smallPasses(ctx, p) && ps.largeTimesOut(ctx, p) && ps.smallPasses(ctx, p)
		p.mu.Lock()
		p.mu.LargeLost = lost && p.mu.State != PathDirect
		p.mu.Unlock()
	}
}

func (ps *Paths) largeTimesOut(ctx context.Context, p *path) bool {
	ctx, cancel := context.WithTimeout(ctx, healProbeTimeout+ps.slack())
	defer cancel()
	direct := &probe{}
	defer direct.close()
	return ps.ping(ctx, p, direct) != nil && ctx.Err() != nil
}

// smallPasses reports whether the peer completes a handshake in small packets. A handshake has
// several kilobytes, so the connection announces a small maximum segment size, which binds both ends.
func (ps *Paths) smallPasses(ctx context.Context, p *path) bool {
	addr, ok := ps.cfg.Resolve(p.node)
	if !ok {
		return false
	}
	dialer := net.Dialer{Timeout: ps.cfg.DialTimeout, Control: func(_, _ string, c syscall.RawConn) error {
		var refused error
		err := c.Control(func(fd uintptr) {
			refused = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, smallSegmentBytes)
		})
		return errors.Join(err, refused)
	}}
	raw, err := ps.cfg.Names.Dial(ctx, &dialer, addr)
	if err != nil {
		return false
	}
	defer func() { _ = raw.Close() }() // no request was sent
	_, err = Handshake(ctx, raw, ps.cfg.TLS(p.node, ALPNRPC), ALPNRPC, (healProbeTimeout+ps.slack())/2)
	return err == nil
}
