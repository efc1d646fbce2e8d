package bench

import (
	"fmt"
	"slices"
	"strings"

	"objstore/client"
)

// open makes one client for each adapter that the routes to the endpoints select, with all the
// endpoints behind that adapter. Each endpoint brings its client an equal share of the workers.
func (b *bencher) open() error {
	var adapters []string // of each endpoint
	endpoints := map[string][]string{}
	for _, endpoint := range b.cfg.Endpoints {
		adapter, err := b.adapterFor(endpoint)
		if err != nil {
			return err
		}
		adapters, endpoints[adapter] = append(adapters, adapter), append(endpoints[adapter], endpoint)
	}
	for i, adapter := range adapters {
		if slices.Index(adapters, adapter) < i {
			continue
		}
		c, err := b.newClient(endpoints[adapter]...)
		if err != nil {
			return err
		}
		b.clients = append(b.clients, c)
		if slices.Contains(b.cfg.Via, RDMA) && c.NoRDMA() != nil {
			return fmt.Errorf("RDMA is unavailable (--via http measures HTTP alone): %w", c.NoRDMA())
		}
		var workers []*worker
		for id := range b.cfg.Concurrency {
			if adapters[id%len(adapters)] == adapter {
				workers = append(workers, &worker{b: b, id: id, c: c})
			}
		}
		if err := b.equip(c, workers); err != nil {
			return fmt.Errorf("buffers for %d workers: %w", len(workers), err)
		}
		b.workers = append(b.workers, workers...)
	}
	return nil
}

func (b *bencher) newClient(endpoints ...string) (*client.Client, error) {
	cfg := b.cfg.Client
	cfg.Endpoint, cfg.HTTPOnly = strings.Join(endpoints, ","), !slices.Contains(b.cfg.Via, RDMA)
	return client.New(cfg)
}

func (b *bencher) adapterFor(endpoint string) (string, error) {
	if len(b.cfg.Endpoints) == 1 {
		return "", nil // there is nothing to group
	}
	c, err := b.newClient(endpoint)
	if err != nil {
		return "", err
	}
	return c.Adapter(), c.Close()
}

// equip gives the workers of one client their buffers.
func (b *bencher) equip(c *client.Client, workers []*worker) (err error) {
	n := int(slices.Max(b.cfg.Sizes))
	keep := func(buffer *client.Buffer, err error) (*client.Buffer, error) {
		if err == nil {
			b.buffers = append(b.buffers, buffer)
		}
		return buffer, err
	}
	bufferOf := func(int) (*client.Buffer, error) { return keep(c.Alloc(n)) }
	if b.cfg.SharedBuffer && len(workers) > 0 {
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
