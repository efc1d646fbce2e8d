package hwcheck

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"objstore/client"
)

// newClient returns a Go client that has only this link.
func (c *check) newClient(s *scope, k link, strict bool) (*client.Client, error) {
	cfg := c.opts.Client
	cfg.Adapters = ""
	cfg.Device = k.Name.Device
	cfg.Port = k.Name.Number
	cfg.Address = k.address()
	cfg.Transport = client.TransportRC
	if k.dc {
		cfg.Transport = client.TransportDC
	}
	cfg.StrictOrdering = strict
	cfg.SmallPutsOverRDMA = true
	cl, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	s.add(cl)
	return cl, cl.NoRDMA()
}

func newBuffer(s *scope, cl *client.Client, n int) (*client.Buffer, error) {
	b, err := cl.Alloc(n)
	if err == nil {
		s.add(b)
	}
	return b, err
}

// judgeTransfer returns nil if RDMA moved n bytes at the first attempt. The link has answered a probe
// and HTTP works, so a failure is a mismatch unless the node blames its load or the key.
func judgeTransfer(cl *client.Client, what string, n int, res client.Result, err error) error {
	e, answered := errors.AsType[*client.Error](err)
	rail := cl.Rails()[0]
	switch {
	case passes(res.Declined) || (answered && e.Status == http.StatusServiceUnavailable):
		return fmt.Errorf("%w: %s: %s", errBusy, what, declineOf(res, err))
	case answered && (e.Status == http.StatusForbidden || e.Status == http.StatusInsufficientStorage):
		return fmt.Errorf("%s: %w", what, withoutDetails(err))
	case err != nil:
		return mismatchf("%s of %d bytes: %w", what, n, withoutDetails(err))
	case !res.RDMA:
		return mismatchf("%s of %d bytes went over HTTP: %s %s", what, n, res.Declined, rail.LastError)
	case rail.Failures > 0:
		return mismatchf("%s of %d bytes had to be repeated: %s", what, n, rail.LastError)
	case res.Bytes != int64(n):
		return mismatchf("%s moved %d of %d bytes", what, res.Bytes, n)
	}
	return nil
}

func declineOf(res client.Result, err error) string {
	if err != nil {
		return withoutDetails(err).Error()
	}
	return res.Declined
}

// checkTransfers writes objects and reads them back, and reports how their bytes travelled.
func (c *check) checkTransfers(ctx context.Context, k link) {
	var large client.Result
	before := c.readPriorities(k.port)
	row := k.row("PUT and GET", "RDMA carries every body at the first attempt, and every byte comes back")
	c.run(ctx, row, func(s *scope) (string, error) {
		cl, err := c.newClient(s, k, false)
		if err != nil {
			return "", err
		}
		b, err := newBuffer(s, cl, c.opts.Size)
		if err != nil {
			return "", err
		}
		sizes := []int{1000, smallBytes + 1, c.opts.Size - 1}
		for _, n := range sizes {
			if large, err = c.roundTrip(ctx, cl, b, n); err != nil {
				return "", err
			}
		}
		return fmt.Sprintf("objects of %d, %d and %d bytes came back unchanged", sizes[0], sizes[1], sizes[2]), nil
	})
	if large.Bytes == 0 {
		return
	}
	if k.dc {
		c.add(k.row("direct placement", ""), fmt.Sprintf("storage nodes wrote %d %% of the large GET themselves (%d of %d bytes)",
			100*large.Placed/large.Bytes, large.Placed, large.Bytes), nil)
	}
	saw, err := priorityGrowth(before, c.readPriorities(k.port))
	c.add(k.row("bytes by priority", ""), saw, err)
}

// roundTrip returns the GET's result, or a zero one with an error.
func (c *check) roundTrip(ctx context.Context, cl *client.Client, b *client.Buffer, n int) (client.Result, error) {
	const key = "transfer"
	c.bucket.willWrite(key)
	body := contents(n)
	copy(b.Bytes(), body)
	res, err := cl.Put(ctx, c.bucket.name, key, b, n)
	if err = judgeTransfer(cl, "the PUT", n, res, err); err != nil {
		return client.Result{}, err
	}
	clear(b.Bytes())
	res, err = cl.Get(ctx, c.bucket.name, key, b, 0, 0)
	if err = judgeTransfer(cl, "the GET", n, res, err); err != nil {
		return client.Result{}, err
	}
	if wrong := differing(b.Bytes()[:n], body); wrong > 0 {
		return client.Result{}, mismatchf("the GET succeeded, but %d of %d bytes are wrong", wrong, n)
	}
	return res, nil
}
