package s3rdma

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/client"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

func TestGoClientSurvivesAKilledNode(t *testing.T) {
	c := start(t, 4)
	c.checkGoClientFailover((*node).Kill, func(n *node) { c.check(n.Start()) })
}

func TestGoClientSurvivesAHungNode(t *testing.T) {
	testcluster.Soak(t)
	c := start(t, 4)
	c.checkGoClientFailover(func(n *node) { n.Process.Signal(syscall.SIGSTOP) }, func(n *node) { n.Process.Signal(syscall.SIGCONT) })
}

// checkGoClientFailover breaks a node while it holds transfers of concurrent slices.
func (c *cluster) checkGoClientFailover(fail, restore func(*node)) {
	const victim, slices, size = 3, 8, 20_001
	t, ctx := c.t, c.t.Context()
	clients := c.goClients(func(cfg *client.Config) {
		for _, n := range c.nodes {
			cfg.Endpoint += "," + n.url()
		}
	})
	c.bucket(c.client(0, nil), "bucket")
	body := random(testrand.Stream(t), slices*size)
	c.put("source", body)
	// Each slice reads its range, and stores it as an object.
	copyRanges := func(g *errgroup.Group, cl *client.Client) {
		whole := c.registered(cl.Register(make([]byte, len(body))))
		for i := range slices {
			b := c.registered(whole.Slice(i*size, size))
			g.Go(func() error {
				res, err := cl.Get(ctx, "bucket", "source", b, int64(i*size), size)
				if err := servedAsAsked(cl, res, err); err != nil {
					return err
				}
				if !bytes.Equal(b.Bytes(), body[i*size:][:size]) {
					return fmt.Errorf("%s: slice %d has wrong bytes", cl.Transport(), i)
				}
				res, err = cl.Put(ctx, "bucket", fmt.Sprint("copy", i), b, size)
				return servedAsAsked(cl, res, err)
			})
		}
	}
	for _, cl := range clients[:2] {
		c.probed(cl)
	}
	var g errgroup.Group
	c.nodeFaults(victim, "pause any 0 -1")
	for _, cl := range clients[:2] {
		copyRanges(&g, cl)
	}
	c.poll("a transfer on the node", func() error {
		if c.metric(victim, "objstore_s3_rdma_initiators_free") == 64 && clients[0].Nodes()[victim].Failures == 0 {
			return errors.New("all its initiators are free")
		}
		return nil
	})
	fail(c.nodes[victim])
	copyRanges(&g, clients[2])
	err := g.Wait()
	c.nodeFaults(victim)
	restore(c.nodes[victim])
	c.check(err)

	c.check(c.servers.AwaitReady(ctx))
	for _, cl := range clients {
		before, b := cl.Nodes()[victim], c.buffer(cl, size)
		if before.Failures == 0 {
			t.Errorf("%s: the node failed no request: %+v", cl.Transport(), cl.Nodes())
		}
		c.poll("the node to serve again", func() error {
			served := cl.Nodes()[victim]
			res, err := cl.Get(ctx, "bucket", "copy1", b, 0, 0)
			c.check(err)
			if !bytes.Equal(b.Bytes(), body[size:][:size]) {
				t.Fatal("the copy has wrong bytes")
			}
			if now := cl.Nodes()[victim]; now.Requests-now.Failures == served.Requests-served.Failures {
				return fmt.Errorf("%+v", now)
			}
			return servedAsAsked(cl, res, nil)
		})
	}
}
