package pace

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/test/must"
	"objstore/internal/wire"
)

const (
	controlMethod = wire.MethodAdmin // of these two nodes: nothing else of theirs has it
	askLimit      = 2 * time.Minute
	otherLimit    = 14 * time.Minute
)

// order is what one machine asks of the other.
type order struct {
	Do         string `json:"do"` // "end", "serve" (ib_read_bw's server; answered when it listens), "read" (its client), "link"
	Iterations int    `json:"iterations,omitempty"`
	Rate       int    `json:"rate,omitempty"` // of what the machine sends from now on, Mbit/s; 0: as fast as it can
}

// control answers orders.
type control struct {
	ended    chan struct{}
	once     sync.Once
	perftest server
}

func newControl() *control { return &control{ended: make(chan struct{})} }

func (c *control) handle(ctx context.Context, p wire.Peer, req []byte) ([]byte, error) {
	const op = "pace.control"
	var o order
	if err := json.Unmarshal(req, &o); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	switch o.Do {
	case "end":
		c.once.Do(func() { close(c.ended) })
		return nil, nil
	case "link":
		if err := limit(ctx, o.Rate); err != nil {
			return nil, oerr.E(op, oerr.Unavailable, err)
		}
		return nil, nil
	case "serve":
		if err := c.perftest.start(ctx, o.Iterations); err != nil {
			return nil, oerr.E(op, oerr.Unavailable, err)
		}
		return nil, nil
	case "read":
		out, err := read(ctx, o.Iterations, p.Node)
		if err != nil {
			return nil, oerr.E(op, oerr.Unavailable, err)
		}
		return []byte(out), nil
	}
	return nil, oerr.Errorf(op, oerr.InvalidArgument, "read order %q", o.Do)
}

// limit gives this machine's side of the link a rate. Its queue holds all that the READs may bring back at one time.
func limit(ctx context.Context, rate int) error {
	const packets = "10000"
	args := []string{"qdisc", "replace", "dev", "eth0", "root", "pfifo", "limit", packets}
	if rate > 0 {
		args = append(args[:5], "netem", "limit", packets, "rate", strconv.Itoa(rate)+"mbit")
	}
	if out, err := exec.CommandContext(ctx, "tc", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("tc %v: %w: %s", args, err, out)
	}
	return nil
}

// link gives both sides a rate.
func (n *node) link(t *testing.T, rate int) {
	t.Helper()
	_, err := n.ask(t.Context(), order{Do: "link", Rate: rate})
	must.Succeed(t, err)
	must.Succeed(t, limit(t.Context(), rate))
}

// ask sends the other node an order.
func (n *node) ask(ctx context.Context, o order) (string, error) {
	raw, err := json.Marshal(o)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	reply, err := n.rpc.Call(ctx, gateway+storage-n.self, controlMethod, raw)
	return string(reply), err
}
