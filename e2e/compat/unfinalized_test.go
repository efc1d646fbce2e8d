package compat

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// unfinalizedFor is how long the nodes run below the serving level. It is several times the repair
// age, the garbage grace and the lifecycle interval, so a task that escaped the gate would have acted.
const unfinalizedFor = 6 * time.Second

// eachOldCluster runs a test on the frozen folders of every level below the serving level. Between them,
// they have missing shards, garbage, expired objects, unfinished moves, backlogs and half a key rotation.
func eachOldCluster(t *testing.T, test func(c *testCluster, m manifest, from version)) {
	for _, from := range []version{release01, release02, release03, release04} {
		t.Run(fmt.Sprint("level ", from.level()), func(t *testing.T) {
			var c *testCluster
			var m manifest
			switch from {
			case release01:
				c, m = unpack(t, from, "killed")
			case release02:
				c, m, _ = unpackMoving(t)
			case release03:
				c, m, _ = unpackEncrypted(t)
			default:
				c, m, _ = unpackSealed(t)
				c.useNodeKey()
			}
			c.renewCertificates()
			test(c, m, from)
		})
	}
}

// runUnfinalized runs this version on the folders for a while, and stops it without finalizing.
func (c *testCluster) runUnfinalized(from version) {
	for _, n := range c.nodes {
		own := n.Env
		n.Env = append(slices.Clone(own), "OBJ_LIFECYCLE_INTERVAL=1s")
		c.start(n, current, "--existing")
		n.Env = own
	}
	c.expectGateClosed(from)
	c.awaitUpgradeStatus(from, 0)
	for _, n := range c.nodes {
		c.poll(n.Name+" to register", func() error {
			if !strings.Contains(n.Process.Output(), "registered in group 0") {
				return fmt.Errorf("%s has not logged it", n.Name)
			}
			return nil
		})
	}
	began := time.Now()
	c.poll("the time that background work would need", func() error {
		c.expectGateClosed(from)
		if ran := time.Since(began); ran < unfinalizedFor {
			return fmt.Errorf("the nodes have run for %v", ran)
		}
		return nil
	})
	c.awaitUpgradeStatus(from, 0)
	c.stop(syscall.SIGTERM, c.nodes...)
}

func TestNodesBelowTheServingLevelChangeNothing(t *testing.T) {
	eachOldCluster(t, func(c *testCluster, _ manifest, from version) {
		t := c.t
		before := c.snapshot()
		c.runUnfinalized(from)
		after := c.snapshot()

		for _, path := range slices.Sorted(maps.Keys(after.files)) {
			if old, ok := before.files[path]; !ok || old != after.files[path] {
				t.Errorf("%s was written", path)
			}
		}
		for path := range before.files {
			if _, ok := after.files[path]; !ok {
				t.Errorf("%s was removed", path)
			}
		}
		for kind := range after.rowKinds {
			if !before.rowKinds[kind] {
				t.Errorf("the release had no %s", kind)
			}
		}

		// Every release applies these. None of them changes an object, a shard's place or the level.
		harmless := []string{"no-op", "hash check", "hash verification", "update_node"}
		if from != release01 {
			harmless = append(harmless, "range check")
		}
		added := 0
		for id, kind := range after.entries {
			if _, ok := before.entries[id]; ok {
				continue
			}
			added++
			if !slices.Contains(harmless, kind) {
				t.Errorf("group %d got the entry %q at index %d", id.group, kind, id.index)
			}
		}
		if added < 1+groupCount {
			t.Errorf("%d entries were added, so not every group has elected a leader", added)
		}
	})
}

func TestOldReleasesStartAgainUntilTheUpgradeIsFinalized(t *testing.T) {
	testcluster.Soak(t)
	eachOldCluster(t, func(c *testCluster, m manifest, from version) {
		if from == release02 { // The manifest lists an object that has expired.
			c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
		}
		c.runUnfinalized(from)
		c.restart(from, c.nodes...)
		if from == release03 {
			c.restoreRevokedKey(c.nodes[0])
		}
		m.verify(c.t, c.nodes[1])
		m.writer(c.t, c.nodes[2], bucketName(1)).writeBasic("again/")
		c.compareReplicas()

		c.stop(syscall.SIGTERM, c.nodes...)
		c.open(from, c.nodes...)
		m.verify(c.t, c.nodes[3])
		c.stop(syscall.SIGTERM, c.nodes...)
		c.start(c.nodes[0], from, "--existing")
		c.expectExit(c.nodes[0], "format")
	})
}

// entryID identifies a Raft entry on all replicas.
type entryID struct {
	group       uint32
	index, term uint64
}

// snapshot is what the folders of a stopped cluster hold.
type snapshot struct {
	files    map[string][sha256.Size]byte // They are identities, keys and shards.
	entries  map[entryID]string           // The values are those of entryKind.
	rowKinds map[string]bool              // These are the rows that the Raft host writes for itself.
}

// snapshot reads the stores as docs/formats/raft-log.md describes them. The rows of the state
// machines change only by entries, so it leaves them out.
func (c *testCluster) snapshot() snapshot {
	const ownRow, entryRow = 0, 3
	// These record a process, its peers and its paths. A release that does not know one ignores it.
	startFiles := []string{"lock", "endpoints.json", "claims.json", "starts.json", "seeds.json", "replacements.json", "keys.json"}
	t := c.t
	s := snapshot{map[string][sha256.Size]byte{}, map[entryID]string{}, map[string]bool{}}
	for _, n := range c.nodes {
		dir := n.Dirs[0]
		must.Succeed(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case e.IsDir() && (e.Name() == "meta" || e.Name() == "index"): // Pebble rewrites its files.
				return filepath.SkipDir
			case e.IsDir() || slices.Contains(startFiles, e.Name()):
				return nil
			}
			content, err := os.ReadFile(path)
			if err == nil && e.Name() == pki.CredentialsFile { // A sealed file notes where its key is now.
				content, err = c.nodeKey().Open(e.Name(), content)
			}
			s.files[strings.TrimPrefix(path, c.dir+"/")] = sha256.Sum256(content)
			return err
		}))
		scanStore(t, filepath.Join(dir, "meta/log"), entryRow, func(group uint32, key, value []byte) {
			term, _ := binary.Uvarint(value[2:])
			s.entries[entryID{group, binary.BigEndian.Uint64(key), term}] = entryKind(t, group, value)
		})
		for _, store := range []string{"meta/log", "meta/state"} {
			scanStore(t, filepath.Join(dir, store), ownRow, func(_ uint32, key, _ []byte) {
				s.rowKinds[fmt.Sprintf("row 00%x in %s", key, store)] = true
			})
		}
	}
	return s
}
