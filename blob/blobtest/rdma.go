package blobtest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"objstore/blob/read"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
)

var (
	_ shard.GatherWriter = (*FakeDMA)(nil)
	_ shard.Placer       = (*MemPlacer)(nil)
)

// To returns the client that uses every way of sending that a test's writer has.
func To(w io.Writer) read.Client {
	c := read.Client{Writer: w}
	c.Paced, _ = w.(read.PacedWriter)
	c.DMA, _ = w.(shard.GatherWriter)
	c.Placer, _ = w.(shard.Placer)
	return c
}

// FakeDMA is a body that records the size of each transfer by DMA.
type FakeDMA struct {
	bytes.Buffer
	T           *testing.T
	Unreachable bool
	Largest     int
	Total       int
}

func (d *FakeDMA) Reaches(*shard.Buf) bool { return !d.Unreachable }

func (d *FakeDMA) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	return d.transfer(buf, pieces, func(p []byte) (int, error) { return io.ReadFull(d, p) })
}

func (d *FakeDMA) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	return d.transfer(buf, pieces, d.Write)
}

// InFlightBytes is 0, so that a download sends one window at a time.
func (d *FakeDMA) InFlightBytes() int64 { return 0 }

func (d *FakeDMA) WriteSpans([]shard.Span) error { return errors.ErrUnsupported }

func (d *FakeDMA) transfer(buf *shard.Buf, pieces [][]byte, move func([]byte) (int, error)) error {
	size := 0
	for _, p := range pieces {
		if _, ok := verbs.OffsetIn(buf.B, p); !ok {
			d.T.Error("a piece lies outside its buffer")
		}
		if _, err := move(p); err != nil {
			return err
		}
		size += len(p)
	}
	d.Largest, d.Total = max(d.Largest, size), d.Total+size
	return nil
}

// PutByDMA stores an object whose body the node fetches from src.
func (h *Harness) PutByDMA(key string, body []byte, src *FakeDMA) {
	h.T.Helper()
	src.Write(body)
	req := h.Request(key, body)
	req.Body.Reader, req.Body.DMA = src, src
	req.Body.Pulled = true
	if res, err := h.Engine.Put(h.T.Context(), req); err != nil || res.Version.ETag != ETagOf(body) {
		h.T.Fatalf("put of %d bytes: %+v, %v", len(body), res, err)
	}
}

// ExpectByDMA reads a range into dst, and compares it.
func (h *Harness) ExpectByDMA(key string, off int, want []byte, dst *FakeDMA) {
	h.T.Helper()
	if err := h.Open(key).WriteRange(h.T.Context(), To(dst), int64(off), int64(len(want))); err != nil || !bytes.Equal(dst.Bytes(), want) {
		h.T.Fatalf("read of %d bytes at %d: %v, or wrong bytes", len(want), off, err)
	}
}

// MemPlacer is memory that nodes place bytes in: by reading them from the harness's nodes.
type MemPlacer struct {
	Harness *Harness
	Refuse  func(node ident.Node, p *shard.Placement) bool
	mu      sync.Mutex
	Mem     []byte
	at      int64
	Times   []uint8 // how often each byte was put there
	Placed  int
}

func (m *MemPlacer) Place(ctx context.Context, node ident.Node, p *shard.Placement) error {
	if err := p.Validate(uint64(len(m.Mem))); err != nil {
		return err
	}
	if m.Refuse != nil && m.Refuse(node, p) {
		return oerr.Errorf("test", oerr.Busy, "no")
	}
	ep, _ := m.Harness.Nodes.Endpoint(node, 0)
	dst := make([]byte, p.Read.Length)
	crcs, err := ep.Read(ctx, p.Read, nil, dst)
	if err == nil {
		err = shard.CheckBlocks(p.Read.Blob, p.Read.Index, p.Read.Offset/shard.BlockSize, dst, crcs)
	}
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range p.Pieces {
		m.put(int64(x.Window), dst[x.At:x.At+x.Len])
		m.Placed += int(x.Len)
	}
	return nil
}

// PlacementLimits allows no batches.
func (m *MemPlacer) PlacementLimits() shard.PlacementLimits {
	return shard.PlacementLimits{Batch: 1, BatchBytes: shard.MaxPlacement}
}

func (m *MemPlacer) PlaceBatch(context.Context, ident.Node, []shard.Placement) error {
	return errors.ErrUnsupported
}

func (m *MemPlacer) Selective() bool                             { return false }
func (m *MemPlacer) Places(ident.Node) bool                      { return true }
func (m *MemPlacer) StopPlacing(ident.Node)                      {}
func (m *MemPlacer) CountDetour(shard.Detour, int64)             {}
func (m *MemPlacer) Locate(at, n int64) (offset, adjacent int64) { return at, n }
func (m *MemPlacer) WriteSpansAt([]shard.Span, []int64) error    { return errors.ErrUnsupported }

func (m *MemPlacer) put(at int64, b []byte) {
	copy(m.Mem[at:], b)
	for i := range b {
		m.Times[at+int64(i)]++
	}
}

func (m *MemPlacer) At(off int64) error {
	m.at = off
	return nil
}

func (m *MemPlacer) Write(p []byte) (int, error) {
	m.put(m.at, p)
	m.at += int64(len(p))
	return len(p), nil
}

// ReadPlaced reads a range into memory that nodes may place it in.
func (h *Harness) ReadPlaced(key string, off, n int64, refuse func(ident.Node, *shard.Placement) bool) (*MemPlacer, error) {
	h.T.Helper()
	m := &MemPlacer{Harness: h, Mem: make([]byte, n), Times: make([]uint8, n), Refuse: refuse}
	return m, h.Open(key).WriteRange(h.T.Context(), To(m), off, n)
}

// Expect fails the test unless each byte of want was written exactly once.
func (m *MemPlacer) Expect(what string, want []byte) {
	m.Harness.T.Helper()
	if !bytes.Equal(m.Mem, want) {
		m.Harness.T.Fatalf("%s: other bytes", what)
	}
	if i := bytes.IndexFunc(m.Times, func(r rune) bool { return r != 1 }); i >= 0 {
		m.Harness.T.Fatalf("%s: byte %d was put in its place %d times", what, i, m.Times[i])
	}
}

// BatchClient is a Gatherer that records the size of each gathered transfer.
type BatchClient struct {
	Gatherer
	Batches   []int
	FailAt    int                   // the number of the transfer that fails, from 1
	Reachable func(*shard.Buf) bool // nil reaches every buffer
}

// ErrClientGone is the error of the transfer that BatchClient.FailAt names.
var ErrClientGone = errors.New("the client is gone")

// NewBatchClient returns a client whose port needs inFlight bytes to stay busy.
func NewBatchClient(want []byte, inFlight int64) *BatchClient {
	return &BatchClient{Want: want, InFlight: inFlight, Delay: time.Millisecond}
}

func (c *BatchClient) Reaches(buf *shard.Buf) bool { return c.Reachable == nil || c.Reachable(buf) }

func (c *BatchClient) WriteSpans(spans []shard.Span) error {
	size := 0
	for _, s := range spans {
		size += len(s.Data)
		if !c.Reaches(s.Buf) {
			return errors.New("a span is not registered")
		}
	}
	if c.Batches = append(c.Batches, size); len(c.Batches) == c.FailAt {
		return ErrClientGone
	}
	return c.Gatherer.WriteSpans(spans)
}

// Get reads the object named "key".
func (c *BatchClient) Get(ctx context.Context, h *Harness) error {
	return h.Open("key").WriteRange(ctx, To(c), 0, int64(len(c.Want)))
}

// Gatherer is an RDMA client. Each transfer to it takes Delay.
type Gatherer struct {
	Verifier
	InFlight int64
	Delay    time.Duration
}

func (g *Gatherer) Reaches(*shard.Buf) bool { return true }

func (g *Gatherer) InFlightBytes() int64 { return g.InFlight }

func (g *Gatherer) ReadInto(*shard.Buf, [][]byte) error { return errors.ErrUnsupported }

func (g *Gatherer) Write(p []byte) (int, error) {
	<-time.After(g.Delay)
	return g.Verifier.Write(p)
}

func (g *Gatherer) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	var spans []shard.Span
	for _, p := range pieces {
		spans = append(spans, shard.Span{Buf: buf, Data: p})
	}
	return g.WriteSpans(spans)
}

func (g *Gatherer) WriteSpans(spans []shard.Span) error {
	<-time.After(g.Delay)
	for _, s := range spans {
		if _, ok := verbs.OffsetIn(s.Buf.B, s.Data); !ok {
			return errors.New("a span lies outside its buffer")
		}
		if _, err := g.Verifier.Write(s.Data); err != nil {
			return err
		}
	}
	return nil
}
