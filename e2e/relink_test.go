package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
)

// relinkedBlobs is the number of blobs that newRelinkScenario stores, besides those of its extra keys.
const relinkedBlobs = 4 + 12

// newRelinkScenario returns four nodes with 2+2 objects, and a backup of them.
func newRelinkScenario(t *testing.T, groups int, extraKeys ...string) *reportScenario {
	t.Parallel()
	c := startCluster(t, options{env: append(disasterEnv(), fmt.Sprint("OBJ_META_GROUPS=", groups))})
	s := &reportScenario{stored: newStored(t, c, "data"), key: c.backupKey(), file: filepath.Join(t.TempDir(), "backup")}
	s.put("sized")
	for i := range 12 {
		key := fmt.Sprint("small-", i)
		s.want[key] = rawBody(key, reportSmall)
		s.write("PUT", key, reportSmall)
	}
	for _, key := range extraKeys {
		s.write("PUT", key, reportSmall)
	}
	s.admin("backup", s.file, "--key-file", s.key+".pub")
	return s
}

// admin runs an admin command on the first node, as soon as the cluster accepts it.
func (s *reportScenario) admin(args ...string) {
	s.t.Helper()
	testwait.Await(s.t, fmt.Sprint(args), func() error {
		_, err := s.c.try(slices.Concat([]string{"admin"}, args, []string{"--dir", s.c.Nodes[0].Data[0]})...)
		return err
	})
}

// convert re-encodes all objects. A retirement ends only after the old shards were collected.
func (s *reportScenario) convert(from, to string) {
	s.t.Helper()
	s.admin("profile", "set", to)
	s.admin("profile", "retire", from, "--wait")
}

// restoreOn kills the cluster, destroys the metadata of all nodes but spared, and recovers on the survivors.
func (s *reportScenario) restoreOn(survivors []node, spared string, flags ...string) {
	t, c := s.t, s.c
	for _, n := range c.Nodes {
		c.kill(n.Name)
		if n.Name != spared {
			must.Succeed(t, os.RemoveAll(filepath.Join(n.Data[0], "meta")))
		}
	}
	var waiting []func()
	for _, n := range survivors[1:] {
		waiting = append(waiting, c.recoverWait(n))
	}
	c.wantRecover(survivors[0], "", append(flags, "--backup", s.file, "--key-file", s.key, "--yes"), "Recovered.")
	for _, finished := range waiting {
		finished()
	}
	c.env = append(c.env, "OBJ_VERIFY_INTERVAL=1s") // orphans go within seconds
	for _, n := range survivors {
		c.serve(t, n, n.Data, "--existing")
	}
	c.waitGroups(3, survivors[0])
}

func TestABackupFromBeforeTwoReencodingsRestoresEveryObject(t *testing.T) {
	s := newRelinkScenario(t, 2)
	c, n1 := s.c, s.c.through(s.c.Nodes[0])
	original := c.shardFiles(s.bucket, "sized-4")
	s.convert("2+2", "1+1")
	s.convert("1+1", "2+1")
	waitDeleted(t, original)
	s.write("PUT", "added", reportLarge)
	orphans := c.shardFiles(s.bucket, "added")
	s.restoreOn(c.Nodes[:3], "", "--lost", "n4")
	moveAway(t, c.Nodes[3])

	n1.expectFailure("would delete the re-encoded shards", "admin", "recovery", "finish", "--dir", n1.dir,
		"--confirm", fmt.Sprintf("delete-%d-unrecorded", relinkedBlobs+1))
	findings, summary := n1.recoveryReport()
	if summary.Readable != relinkedBlobs || summary.Unreadable != 0 {
		t.Errorf("the report found %q: %+v", findings, summary)
	}
	s.admin("recovery", "finish", "--confirm", summary.Confirm)
	waitDeleted(t, orphans)
	s.read(c.Nodes[1])

	// A rebuilt shard is accepted only if it has the digest that the report computed.
	c.replaceNode(c.Nodes[3], c.Nodes[0])
	for key, body := range s.want {
		testwait.Await(t, "all shards of "+key, func() error {
			if good := n1.goodShards(s.bucket, key); len(body) > 8<<10 && good != 3 {
				return fmt.Errorf("%d are good", good)
			}
			return nil
		})
	}
	s.convert("2+2", "2+1") // the restored map had the first profile again
	s.read(c.Nodes[3])
}

// Only group 0 survives, so the restored records name placement groups that have no drives any more.
func TestRestoredRecordsInRetiredGroupsAreRelinkedOrListedAsLost(t *testing.T) {
	s := newRelinkScenario(t, 1, "deleted")
	c, n1 := s.c, s.c.through(s.c.Nodes[0])
	s.write("DELETE", "deleted", 0)
	s.convert("2+2", "1+2")
	c.waitGroups(3, c.Nodes[0])
	info, err := c.infoOf(n1.dir)
	must.Succeed(t, err)
	spared := info.Nodes[slices.IndexFunc(info.Nodes, func(n admin.NodeInfo) bool {
		return !slices.ContainsFunc(info.Groups[1].Members, func(m admin.MemberInfo) bool { return m.Node == n.ID })
	})]
	for _, n := range c.Nodes { // an unknown bucket makes each catch up with group 0
		s.rc.settled(t, n.S3, "GET", "unknown", "key", nil)
	}
	s.restoreOn(c.Nodes, spared.Name)

	findings, summary := n1.recoveryReport()
	if groups := summary.Status.Groups; groups[0].Source != "survivor" || groups[1].Source != "backup" {
		t.Fatalf("the groups continue from %+v", groups)
	}
	if !slices.Contains(findings, fmt.Sprint("unreadable data/deleted ", reportSmall, " false")) || summary.Readable != relinkedBlobs {
		t.Errorf("the report found %q: %+v", findings, summary)
	}
	s.admin("recovery", "finish", "--confirm", summary.Confirm)
	s.read(c.Nodes[1])
	if a, err := s.rc.do(t.Context(), c.Nodes[0].S3, "GET", s.bucket, "deleted", "", nil); a.status != http.StatusServiceUnavailable {
		t.Errorf("a GET without shards: %d: %s, %v", a.status, a.body, err)
	}
	testwait.Await(t, "the object in admin lost", func() error {
		if out, err := c.try("admin", "lost", "--dir", n1.dir); !bytes.Contains(out, []byte(" deleted ")) {
			return fmt.Errorf("%s: %w", out, err)
		}
		return nil
	})
	s.write("DELETE", "deleted", 0)
	n1.waitHealth(t, n1.dir, "HEALTHY")
	s.convert("1+2", "2+2") // the garbage in the retired groups blocks nothing
	s.read(c.Nodes[2])
}
