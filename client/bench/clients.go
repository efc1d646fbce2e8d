package bench

import (
	"fmt"
	"slices"
	"strings"

	"objstore/client"
)

// open makes the client, which spreads requests over all endpoints and adapters, and its workers.
func (b *bencher) open() (err error) {
	cfg := b.cfg.Client
	cfg.Endpoint, cfg.HTTPOnly = strings.Join(b.cfg.Endpoints, ","), !slices.Contains(b.cfg.Via, RDMA)
	cfg.SmallPutsOverRDMA = true // each size is measured over both transports
	if b.client, err = client.New(cfg); err != nil {
		return err
	}
	if err := b.requireRDMA(); err != nil {
		return err
	}
	for id := range b.cfg.Concurrency {
		b.workers = append(b.workers, &worker{b: b, id: id, c: b.client})
	}
	if err := b.equip(b.client, b.workers); err != nil {
		return fmt.Errorf("buffers for %d workers: %w", len(b.workers), err)
	}
	return b.requireRDMA() // the first buffer may have had the ports probed
}

func (b *bencher) requireRDMA() error {
	if err := b.client.NoRDMA(); err != nil && slices.Contains(b.cfg.Via, RDMA) {
		return fmt.Errorf("RDMA is unavailable (--via http measures HTTP alone): %w", err)
	}
	return nil
}

// equip gives the workers their buffers.
func (b *bencher) equip(c *client.Client, workers []*worker) (err error) {
	n := int(slices.Max(b.cfg.Sizes))
	keep := func(buffer *client.Buffer, err error) (*client.Buffer, error) {
		if err == nil {
			b.buffers = append(b.buffers, buffer)
		}
		return buffer, err
	}
	bufferOf := func(int) (*client.Buffer, error) { return keep(c.Alloc(n)) }
	if b.cfg.SharedBuffer {
		shared, err := keep(c.Register(make([]byte, n*len(workers))))
		if err != nil {
			return err
		}
		bufferOf = func(i int) (*client.Buffer, error) { return shared.Slice(i*n, n) }
	}
	for i, w := range workers {
		if w.buf, err = bufferOf(i); err != nil {
			return err
		}
		b.pattern.fill(w.buf.Bytes())
		if b.cfg.Op == Put && b.cfg.Verify {
			if w.back, err = keep(c.Alloc(n)); err != nil {
				return err
			}
		}
	}
	return nil
}
