package tcp

import (
	"time"

	"objstore/internal/ident"
	"objstore/shard"
)

// WaitForWord has c wait so long for what became of a given-up writer's offers, before it abandons them.
func (c *Client) WaitForWord(d time.Duration) { c.word = d }

// WatchForAbortsAtOnce has s treat every pull behind a commit as a slow one.
func (s *Server) WatchForAbortsAtOnce() { s.abortWatchAfter = 0 }

// EncodeWrite returns a write as a client sends it: create frame, header of the data frame, data, commit frame.
func EncodeWrite(s shard.Spec, data []byte) [4][]byte {
	create := appendSpec(openFrame(nil), &s)
	sealFrame(create, 0, kindCreate, 0, 0)
	head := appendCRCs(openFrame(nil), shard.AppendCRCs(nil, s.Blob, s.Index, 0, data))
	sealFrame(head, 0, kindData, 0, len(data))
	commit := openFrame(nil)
	sealFrame(commit, 0, kindCommit, 0, 0)
	return [4][]byte{create, head, data, commit}
}

// EncodeAck returns an acknowledgement as a server sends it.
func EncodeAck(a shard.Ack) []byte {
	b := appendAck(openFrame(nil), a)
	sealFrame(b, 0, kindAck, 0, 0)
	return b
}

// Limits of small reads.
const (
	SmallPerPeer   = smallPerPeer
	SmallPerDrive  = smallPerDrive
	ServedPerDrive = servedPerDrive
)

// OpenSmallReads returns how many small reads node has not answered.
func (c *Client) OpenSmallReads(node ident.Node) int { return len(c.peer(node).smallSlots) }

// EncodeRead returns the request of a read.
func EncodeRead(r shard.ReadRequest) []byte { return appendRead(nil, &r) }

// CloseIdle closes the idle connections to node.
func (c *Client) CloseIdle(node ident.Node) { c.peer(node).purge() }

// ExpireIdleDeadlines makes the idle connections to node look as they do long after their last use.
func (c *Client) ExpireIdleDeadlines(node ident.Node) {
	p := c.peer(node)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.mu.idle {
		l.kill()
		l.idleSince = l.idleSince.Add(-2 * probeAfter)
	}
}

// CopyPaused returns a writer of c that claims to be w, paused at the given offset.
func (c *Client) CopyPaused(node ident.Node, w shard.Writer, at uint64) shard.Writer {
	x := w.(*writer)
	return &writer{p: c.peer(node), ctx: x.ctx, spec: x.spec, id: x.id, done: at, pausedAt: at}
}

// AbortPaused has c send the abort of w, and waits for the answer.
func (c *Client) AbortPaused(node ident.Node, w shard.Writer) {
	c.peer(node).sendLeases(renewal{ids: []ident.ID{w.(*writer).id}})
}

// Metrics is a snapshot of a client's or server's counters.
type Metrics struct {
	Reads      uint64 // begun
	BytesRead  uint64 // cells
	Conns      int64  // open
	Dials      uint64 // client
	Broken     uint64 // connections given up in the middle of an operation
	Garbage    uint64 // connections closed because of what was read
	BadTickets uint64 // server
	Paused     int64  // server: writers that have paused and not ended
}

func (c *counters) snapshot() Metrics {
	return Metrics{Reads: c.reads.Load(), BytesRead: c.bytesRead.Load(), Conns: c.conns.Load(), Dials: c.dials.Load(),
		Broken: c.broken.Load(), Garbage: c.garbage.Load(), BadTickets: c.badTickets.Load()}
}

// Metrics returns a snapshot.
func (c *Client) Metrics() Metrics { return c.n.snapshot() }

// Metrics returns a snapshot.
func (s *Server) Metrics() Metrics {
	m := s.n.snapshot()
	m.Paused = s.paused.room.Used()
	return m
}
