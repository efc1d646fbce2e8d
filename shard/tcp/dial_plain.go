package tcp

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"time"

	"objstore/internal/wire"
)

// errNoProof means that the server closed the connection or did not answer in time.
var errNoProof = errors.New("the server did not confirm the ticket")

// errRelayed means that the connection would pass through a third node.
var errRelayed = errors.New("the path leads through a relay")

// mayUsePlaintext reports whether the client uses plaintext towards a node that accepts it.
func (cfg *Config) mayUsePlaintext() bool { return cfg.TLS == nil || cfg.PreferPlaintext }

// needsTLS reports whether connectPlain failed because only TLS may be used on this path.
//
// Nodes change between TLS and plaintext one restart at a time, so a cluster has both kinds for a while.
// Every node accepts TLS, and only one that accepts plaintext issues tickets. Its refusal to issue any
// arrives over mutual TLS, and can only lead to more encryption. The client does not remember it:
// asking again costs one call for each dial, and finds the node's new setting as soon as it has restarted.
//
// Invariant: plaintext passes only between two nodes that both allow it. A relay's setting is not
// known, so relayed connections use TLS.
func needsTLS(err error) bool {
	return err != nil && (wire.UnknownMethod(err) || errors.Is(err, errRelayed))
}

// connectPlain opens a plaintext connection. A server that has restarted knows none of the stored tickets, so a refused
// ticket is replaced once.
func (c *Client) connectPlain(ctx context.Context, p *peer, addr string) (*link, error) {
	if c.cfg.TLS != nil && c.cfg.Paths != nil && c.cfg.Paths.Path(p.node).State == wire.PathRelayed {
		return nil, errRelayed // before a ticket is spent: the server limits the unused ones
	}
	l, err := c.connectWithTicket(ctx, p, addr)
	if !errors.Is(err, errNoProof) || ended(ctx) != nil {
		return l, err
	}
	p.wallet.clear()
	return c.connectWithTicket(ctx, p, addr)
}

// connectWithTicket returns only when the server has sent its proof. Until then the server counts the connection as
// pending, so returning earlier would let a burst of dials exceed wire.MaxShardDials there.
func (c *Client) connectWithTicket(ctx context.Context, p *peer, addr string) (*link, error) {
	ticket, err := p.wallet.ticket(ctx, c.cfg.Caller, p.node)
	if err != nil {
		return nil, err
	}
	conn, err := c.cfg.Paths.Dial(ctx, p.node, addr, c.cfg.DialTimeout)
	if err != nil {
		return nil, err
	}
	l := newLink(conn)
	if c.cfg.TLS != nil && conn.Relayed() { // the path has changed since connectPlain looked
		l.close()
		return nil, errRelayed
	}
	stop := l.begin(ctx, c.cfg.TLSTimeout)
	err = l.exchangeTicket(ticket)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if errors.Is(err, errFrame) {
		c.n.garbage.Add(1)
	}
	if err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

// exchangeTicket sends the first half of the ticket and expects the second, which only the node that issued it knows.
func (l *link) exchangeTicket(ticket [ticketSize]byte) error {
	if _, err := l.conn.Write(append([]byte(PlainMagic), ticket[:ticketHalf]...)); err != nil {
		return err
	}
	var proof [ticketHalf]byte
	if _, err := io.ReadFull(l.br, proof[:]); err != nil {
		return fmt.Errorf("%w: %w", errNoProof, err)
	}
	if subtle.ConstantTimeCompare(proof[:], ticket[ticketHalf:]) != 1 {
		return fmt.Errorf("%w: the server sent a wrong proof for the ticket", errFrame)
	}
	return nil
}
