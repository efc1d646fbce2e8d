package e2e

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
)

// Only n1 has the last writes, and it is the slowest to campaign. The other two are a majority.
func TestARestoredNodeAndAStaleOneLoseNoWritesInAColdStart(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3, env: []string{"OBJ_META_GROUPS=2"}})
	intact := c.all[0]
	restored := c.all[1]
	stale := c.all[2]
	l := c.newLedger(2)
	l.awaitServing(intact)

	c.shutdown(restored)
	drive, snapshot := restored.Data[0], filepath.Join(t.TempDir(), "snapshot")
	mustCommand(t, "cp", "-a", "--sparse=always", drive, snapshot)
	c.shutdown(stale)
	c.boot(restored)
	for _, bucket := range l.buckets {
		for range 3 {
			c.await("a write", func() error {
				_, err := l.put(intact, bucket, inlineSize)
				return err
			})
		}
	}
	c.shutdown(restored)
	c.shutdown(intact)
	c.must(os.RemoveAll(drive))
	mustCommand(t, "cp", "-a", "--sparse=always", snapshot, drive)

	intact.server.Env = append(intact.server.Env, "OBJ_META_ELECTION_TIMEOUT=5s")
	c.boot(intact)
	c.await("the intact node to listen", func() error {
		conn, err := net.DialTimeout("tcp", intact.Internode, time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	for _, m := range []*machine{restored, stale} {
		// Twice this is how long they wait for its answer, also on a busy machine.
		m.server.Env = append(m.server.Env, "OBJ_META_ELECTION_TIMEOUT=3s")
		c.boot(m)
	}
	l.verify(c.all...)
}
