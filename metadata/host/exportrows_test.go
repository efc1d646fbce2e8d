package host

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"objstore/internal/oerr"
)

// exportedKeys is enough for several chunks, with keys of 8 KiB.
const exportedKeys = 80

func exportedKey(i int) string { return fmt.Sprintf("%03d%s", i, strings.Repeat("k", 8<<10)) }

func exportCluster(t *testing.T, nodes int) (c *cluster, last Applied) {
	c = newCluster(t, nodes, nil)
	if nodes == 1 {
		c.bootstrap(1)
	} else {
		c.bootstrap(1, 2, 3)
	}
	for i := range exportedKeys {
		last = c.set(uint64(i+1), 1, exportedKey(i))
	}
	return c, last
}

func (c *cluster) export(idle time.Duration) (e *Export) {
	c.tb.Helper()
	err := c.ask("an export", func(l *testHost) (err error) {
		e, err = l.Export(c.ctx(), c.group, idle)
		return err
	})
	if err != nil {
		c.tb.Fatal(err)
	}
	return e
}

func TestAnExportHasAllEarlierWritesAndNoLaterOnes(t *testing.T) {
	c, last := exportCluster(t, 3)
	e := c.export(patience)
	later := c.set(1000, 2, exportedKey(exportedKeys-1))
	if e.Index < last.Index || e.Index >= later.Index || e.Term == 0 {
		t.Errorf("exported index %d in term %d, between writes at %d and %d", e.Index, e.Term, last.Index, later.Index)
	}
	rows, chunks := map[string]string{}, 0
	for ; ; chunks++ {
		chunk, err := e.Next(c.ctx())
		if errors.Is(err, io.EOF) {
			break
		}
		if err := errors.Join(err, EachRow(chunk, func(k, v []byte) error {
			rows[string(k)] = string(v)
			return nil
		})); err != nil {
			t.Fatal(err)
		}
	}
	for i := range exportedKeys {
		if v, ok := rows[string(registerKey(exportedKey(i)))]; !ok || beUint([]byte(v)) != 1 || chunks < 3 {
			t.Fatalf("key %d is %q after %d chunks", i, v, chunks)
		}
	}
	c.until("two followers that refuse", func() bool {
		refused := 0
		for _, h := range c.hosts {
			if e, err := h.Export(c.ctx(), c.group, patience); err == nil {
				e.Close()
			} else if oerr.Is(err, oerr.NotLeader) {
				refused++
			}
		}
		return refused == 2
	})
}

func TestAnExportThatIsNotReadReleasesItsSnapshotAndNeverLooksComplete(t *testing.T) {
	c, _ := exportCluster(t, 1)
	h := c.hosts[1]
	released := func(what string, e *Export) {
		c.until(what, func() bool { return e.Ended() && h.stores.state.db.Metrics().Snapshots.Count == 0 })
		if _, err := e.Next(c.ctx()); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("%s: %v", what, err)
		}
	}
	released("the idle limit", c.export(100*time.Millisecond))
	closed := c.export(time.Hour)
	closed.Close()
	released("Close", closed)

	open := c.export(time.Hour)
	if err := h.Close(); err != nil { // Pebble reports a snapshot that is still open
		t.Error(err)
	}
	if _, err := open.Next(c.ctx()); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("after the host closed: %v", err)
	}
}
