package host

import (
	"testing"

	"objstore/internal/ident"
)

func TestQueriesShareASnapshotUntilTheNextWrite(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrap(1)
	c.set(1, 10, "x")
	h := c.hosts[1]
	snapshots := func() int { return h.stores.state.db.Metrics().Snapshots.Count }
	err := h.View(c.group, func(outer Reader) error {
		err := h.View(c.group, func(Reader) error {
			if n := snapshots(); n != 1 {
				t.Errorf("two queries hold %d snapshots, want 1", n)
			}
			return nil
		})
		if err != nil {
			return err
		}
		c.set(2, 20, "x")
		if v, _ := h.get(c.group, "x"); v != 20 {
			t.Errorf("a query after the write read %d, want 20", v)
		}
		v, _, err := outer.Get(registerKey("x"))
		if err == nil && beUint(v) != 10 {
			t.Errorf("the query from before the write read %d, want 10", beUint(v))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	c.set(3, 30, "x")
	if n := snapshots(); n != 0 {
		t.Errorf("%d outdated snapshots are still open", n)
	}
}

func TestHostsShareOneBlockCache(t *testing.T) {
	cache := NewCache(Limits{}, 2)
	c := newCluster(t, 2, func(_ ident.Node, cfg *Config) { cfg.Cache = cache })
	cache.Unref()
	c.bootstrap(1)
	c.set(1, 10, "x")
	c.close(2)
	if err := c.hosts[1].stores.state.flush(); err != nil {
		t.Fatal(err)
	}
	c.set(2, 20, "y")
	if v, _ := c.hosts[1].get(c.group, "x"); v != 10 || cache.Metrics().Count == 0 {
		t.Errorf("read %d and cached %d blocks, want 10 and some", v, cache.Metrics().Count)
	}
}
