package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"objstore/admin"
	"objstore/internal/test/must"
)

// putSmall stores n inline objects, which live in the metadata stores.
func (s *stored) putSmall(prefix string, n int) {
	s.t.Helper()
	for i := range n {
		s.putOne(fmt.Sprintf("%s-%d", prefix, i), 4000)
	}
}

func (s *stored) putOne(key string, size int) {
	s.t.Helper()
	s.want[key] = rawBody(key, size)
	if a := s.rc.settled(s.t, s.c.Nodes[0].S3, http.MethodPut, s.bucket, key, s.want[key]); a.status != http.StatusOK {
		s.t.Fatalf("put %s: %d: %s", key, a.status, a.body)
	}
}

// votes counts the groups in which a drive has a voter.
func votes(info *admin.Info, drive uint32) (n int) {
	for _, g := range info.Groups {
		if slices.ContainsFunc(g.Members, func(m admin.MemberInfo) bool { return m.Drive == drive && !m.Learner }) {
			n++
		}
	}
	return n
}

func flipBitInLargestTable(t *testing.T, dir string) {
	t.Helper()
	tables, err := filepath.Glob(filepath.Join(dir, "meta", "state", "*.sst"))
	var largest string
	var size int64
	for _, path := range tables {
		if st, err := os.Stat(path); err == nil && st.Size() > size {
			largest, size = path, st.Size()
		}
	}
	if err = errors.Join(err, flip(largest, size/2)); err != nil {
		t.Fatal(err)
	}
}

// alterBody changes one byte of an inline body through Pebble, so that only a comparison with other replicas can notice it.
func alterBody(t *testing.T, dir string, body []byte) {
	t.Helper()
	db, err := pebble.Open(filepath.Join(dir, "meta", "state"), &pebble.Options{DisableWAL: true})
	must.Succeed(t, err)
	it, err := db.NewIter(nil)
	must.Succeed(t, err)
	err = errors.New("no row has the body")
	for ok := it.First(); ok; ok = it.Next() {
		if at := bytes.Index(it.Value(), body); at >= 0 {
			value := bytes.Clone(it.Value())
			value[at]++
			err = db.Set(it.Key(), value, pebble.NoSync)
		}
	}
	if err = errors.Join(err, it.Close(), db.Flush(), db.Close()); err != nil {
		t.Fatal(err)
	}
}

// With three nodes, each has a replica of every group, so a damaged replica can only come back on its own node.
func TestDamagedMetadataIsRecreatedOnItsDrive(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: healingSettings(), args: []string{"--nodes", "3"}})
	s := newStored(t, c, "bits")
	s.putSmall("small", 240)
	s.put("large")
	drive := c.node("n2").Data[0]
	c.waitVoters(t, 3, c.dir)

	for _, fault := range []struct {
		event  string
		damage func()
	}{
		{"metadata_store_erased", func() { flipBitInLargestTable(t, drive) }},
		{"replicas_retired", func() { alterBody(t, drive, s.want["small-7"]) }},
	} {
		c.terminate(t, "n2")
		fault.damage()
		c.startNode("n2")
		stillRunning := c.neverRestarted(t, "n2")
		s.putSmall(fault.event, 1) // replicas are compared only after a write
		c.awaitMetric(t, fmt.Sprintf(`objstore_cluster_events_total{event=%q}`, fault.event), positive)
		c.awaitInfo(t, "the drive to vote in every group", func(i *admin.Info) bool {
			return i.Health.Status == admin.HealthHealthy && votes(i, driveAt(i, drive).ID) == len(i.Groups)
		})
		s.read(c.node("n2"))
		stillRunning()
	}
	c.kill("n3") // every group now needs its new replica
	s.putSmall("after", 1)
	s.read(c.node("n2"))
}

func TestANodeRestoredFromAnOldCopyCatchesUp(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: healingSettings()})
	s := newStored(t, c, "restored")
	s.put("kept")
	s.put("deleted")
	s.healthyMeansWhole()
	drive, backup := c.node("n2").Data[0], filepath.Join(t.TempDir(), "backup")
	c.terminate(t, "n2")
	mustCommand(t, "cp", "-a", "--sparse=always", drive, backup)
	c.startNode("n2")
	s.put("newer")
	var deleted []string
	for i := range 5 {
		key := fmt.Sprint("deleted-", i)
		if a := s.rc.settled(t, c.Nodes[0].S3, http.MethodDelete, s.bucket, key, nil); a.status != http.StatusNoContent {
			t.Fatalf("delete %s: %d: %s", key, a.status, a.body)
		}
		deleted = append(deleted, key)
		delete(s.want, key)
	}
	s.healthyMeansWhole() // no repair row remains that could bring the newer shards back

	c.kill("n2")
	must.Succeed(t, errors.Join(os.RemoveAll(drive), os.Rename(backup, drive)))
	c.startNode("n2")
	if info := s.healthyMeansWhole(); votes(info, driveAt(info, drive).ID) == 0 {
		t.Errorf("the restored drive has no metadata replica: %+v", info.Groups)
	}
	c.kill("n3")
	s.read(c.node("n2"))
	for _, key := range deleted {
		if a := s.rc.settled(t, c.node("n2").S3, http.MethodGet, s.bucket, key, nil); a.status != http.StatusNotFound {
			t.Errorf("deleted %s: status %d", key, a.status)
		}
	}
}
