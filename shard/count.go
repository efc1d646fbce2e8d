package shard

import (
	"context"
	"time"
)

// Count is told of shard bytes that travelled: the transport's name, how many, and how long it took. It must not block.
type Count func(transport string, bytes int, took time.Duration)

// countable is an endpoint whose bytes travel by more than one transport: it counts them itself.
type countable interface {
	Counted(count Count) Endpoint
}

// Counted returns ep with every shard byte counted once, when it has travelled. transport is what the Dialer said; an
// endpoint that can use several knows better.
func Counted(ep Endpoint, transport string, count Count) Endpoint {
	if c, ok := ep.(countable); ok {
		return c.Counted(count)
	}
	return &counted{ep, transport, count}
}

type counted struct {
	Endpoint
	transport string
	count     Count
}

// Read implements Endpoint.
func (c *counted) Read(ctx context.Context, req ReadRequest, dst []byte) ([]uint32, error) {
	return c.ReadBuf(ctx, req, nil, dst)
}

// ReadBuf implements BufReader.
func (c *counted) ReadBuf(ctx context.Context, req ReadRequest, buf *Buf, dst []byte) ([]uint32, error) {
	began := time.Now()
	crcs, err := ReadBuf(ctx, c.Endpoint, req, buf, dst)
	if err == nil {
		c.count(c.transport, len(dst), time.Since(began))
	}
	return crcs, err
}

// ReadBatch implements BatchReader. Each read counts with an equal share of the time.
func (c *counted) ReadBatch(ctx context.Context, reads []*BatchRead) {
	began := time.Now()
	ReadBatch(ctx, c.Endpoint, reads)
	took := time.Since(began)
	for _, r := range reads {
		if r.Err == nil {
			c.count(c.transport, len(r.Dst), took/time.Duration(len(reads)))
		}
	}
}

// Create implements Endpoint.
func (c *counted) Create(ctx context.Context, spec Spec) (Writer, error) {
	w, err := c.Endpoint.Create(ctx, spec)
	if err != nil {
		return w, err
	}
	return &countedWriter{w, c}, nil
}

type countedWriter struct {
	Writer
	c *counted
}

// Append implements Writer.
func (w *countedWriter) Append(ctx context.Context, buf *Buf, data []byte, crcs []uint32) error {
	began := time.Now()
	err := w.Writer.Append(ctx, buf, data, crcs)
	if err == nil {
		w.c.count(w.c.transport, len(data), time.Since(began))
	}
	return err
}

// AppendChecked implements CheckedAppender.
func (w *countedWriter) AppendChecked(ctx context.Context, buf *Buf, data []byte, crcs []uint32) error {
	began := time.Now()
	err := AppendChecked(ctx, w.Writer, buf, data, crcs)
	if err == nil {
		w.c.count(w.c.transport, len(data), time.Since(began))
	}
	return err
}

// Pause implements Pauser.
func (w *countedWriter) Pause(ctx context.Context) error { return Pause(ctx, w.Writer) }
