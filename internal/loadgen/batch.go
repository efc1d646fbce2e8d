package loadgen

import (
	"context"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"objstore/internal/edge/sigv4"
)

// Request is one request of a Batch. Path and Query are escaped already. Hash is the hexadecimal
// SHA-256 of Body, which is only read.
type Request struct {
	Method, Path, Query, Hash string
	Body                      []byte
}

// Batch is a fixed number of requests that the caller chooses. It suits measurements that divide
// a cost by that number, where Run measures for a fixed time.
type Batch struct {
	Endpoints   []string // connections are spread over them
	Signer      *sigv4.Signer
	Concurrency int
	Count       int
	// Request is called once for each i from 0 to Count-1, from several goroutines.
	Request func(i int) Request
}

// Send issues each request once. It stops at the first one that gets no complete 2xx response.
func (b Batch) Send(ctx context.Context) error {
	if len(b.Endpoints) == 0 || b.Concurrency < 1 {
		return errors.New("a batch needs an endpoint and at least one connection")
	}
	var next atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for worker := range min(b.Concurrency, b.Count) {
		g.Go(func() error {
			to, err := parseTarget(b.Endpoints[worker%len(b.Endpoints)])
			if err != nil {
				return err
			}
			c := newClient(to)
			c.identity = &sigv4.Identity{Signer: b.Signer}
			defer c.shut()
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= b.Count {
					return nil
				}
				r := b.Request(i)
				q := call{method: r.Method, path: r.Path, query: r.Query, hash: r.Hash, body: r.Body}
				if err := c.send(ctx, q); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	return g.Wait()
}
