package shard

import (
	"context"
	"time"
)

// Count is told of shard bytes that travelled: the transport's name, how many, and how long it took. It must not block.
type Count func(transport string, bytes int, took time.Duration)

// Counted returns ep with every shard byte counted once, when it has travelled. transport is what the Dialer said; an
// endpoint that can use several knows better.
func Counted(ep Endpoint, transport string, count Count) Endpoint {
	if own := ep.CountingItself(count); own != nil {
		return own
	}
	return &counted{ep, transport, count}
}

type counted struct {
	Endpoint
	transport string
	count     Count
}

// Read implements Endpoint.
func (c *counted) Read(ctx context.Context, req ReadRequest, buf *Buf, dst []byte) ([]uint32, error) {
	began := time.Now()
	crcs, err := c.Endpoint.Read(ctx, req, buf, dst)
	if err == nil {
		c.count(c.transport, len(dst), time.Since(began))
	}
	return crcs, err
}

// ReadChecked implements Endpoint. The verification does not count as time of the transport.
func (c *counted) ReadChecked(ctx context.Context, req ReadRequest, buf *Buf, dst []byte) error {
	return ReadThenCheck(ctx, c, req, buf, dst)
}

// ReadBatch implements Endpoint. Each read counts with an equal share of the time.
func (c *counted) ReadBatch(ctx context.Context, reads []*BatchRead) {
	began := time.Now()
	c.Endpoint.ReadBatch(ctx, reads)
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

// AppendChecked implements Writer.
func (w *countedWriter) AppendChecked(ctx context.Context, buf *Buf, data []byte, crcs []uint32) error {
	began := time.Now()
	err := w.Writer.AppendChecked(ctx, buf, data, crcs)
	if err == nil {
		w.c.count(w.c.transport, len(data), time.Since(began))
	}
	return err
}
