package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// recoveryReport runs admin recovery report until everything answers. It returns the findings as sorted lines.
func (c *cluster) recoveryReport() (findings []string, summary admin.RecoverySummary) {
	c.t.Helper()
	var report struct {
		Findings []admin.RecoveryFinding
		Summary  admin.RecoverySummary
	}
	testwait.Await(c.t, "a complete report", func() error {
		return c.tryJSON(&report, "admin", "recovery", "report", "--dir", c.dir)
	})
	for _, f := range report.Findings {
		findings = append(findings, strings.TrimSpace(fmt.Sprintf("%s %s/%s %d %t %s", f.Kind, f.Bucket, f.Key, f.Size, f.Shards >= f.Needed, f.Current)))
	}
	slices.Sort(findings)
	return findings, report.Summary
}

// shardFiles returns the paths of an object's shards, which must be large enough to be files.
func (c *cluster) shardFiles(bucket, key string) (paths []string) {
	c.t.Helper()
	testwait.Await(c.t, "all shards of "+key, func() error { return c.allOK(bucket, key) })
	shards, err := c.shards(bucket, key)
	must.Succeed(c.t, err)
	for _, s := range shards {
		paths = append(paths, s.Path)
	}
	return paths
}

func existingFiles(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		_, err := os.Stat(path)
		return err != nil
	})
}

func waitDeleted(t *testing.T, paths []string) {
	t.Helper()
	testwait.Await(t, "shards to be deleted", func() error {
		if left := existingFiles(paths); len(left) > 0 {
			return fmt.Errorf("these are left: %v", left)
		}
		return nil
	})
}

// reportScenario is a cluster that changes after a backup, and is then restored from it.
type reportScenario struct {
	*stored
	key, file string
	load      *disasterWriter
	saved     int      // of load's writes were acknowledged before the backup began
	newFiles  []string // the shards of the large objects that were written after it
}

const reportLarge, reportSmall = 2<<20 + 1, 20 << 10

func (s *reportScenario) write(method, key string, size int) {
	s.t.Helper()
	if a := s.rc.settled(s.t, s.c.Nodes[0].S3, method, s.bucket, key, rawBody(key, size)); a.status/100 != 2 {
		s.t.Fatalf("%s %s: %d: %s", method, key, a.status, a.body)
	}
}

func (s *reportScenario) backUpUnderLoad() {
	t, c := s.t, s.c
	for i := range 40 {
		key := fmt.Sprint("kept-", i)
		s.want[key] = rawBody(key, reportSmall)
		s.write("PUT", key, reportSmall)
	}
	s.write("PUT", "overwritten", reportLarge)
	s.write("PUT", "deleted", reportLarge)
	cl := c.sdk(c.Nodes[0], 5)
	upload, err := cl.CreateMultipartUpload(testwait.Context(t, patience.Limit), &s3.CreateMultipartUploadInput{Bucket: &s.bucket, Key: aws.String("open")})
	must.Succeed(t, err)
	_, err = cl.UploadPart(testwait.Context(t, patience.Limit), &s3.UploadPartInput{Bucket: &s.bucket, Key: upload.Key, UploadId: upload.UploadId,
		PartNumber: aws.Int32(1), Body: bytes.NewReader(make([]byte, reportSmall))})
	must.Succeed(t, err)
	createBucket(t, cl, "load")
	writers, progress, stop := startWriters(t, s.rc, c.Nodes[1], []string{"load"})
	progress()
	s.load, s.saved = writers[0], int(writers[0].count.Load())
	testwait.Await(t, "a backup", func() error {
		_, err := c.try("admin", "backup", s.file, "--key-file", s.key+".pub", "--rate", "64KiB", "--dir", c.dir)
		return err
	})
	progress()
	stop()
}

// change overwrites, deletes and adds objects, and moves a fifth of the slots to a node that the backup does not know.
func (s *reportScenario) change() {
	t, c := s.t, s.c
	c.run("dev", "add", "--dir", c.dir)
	must.Succeed(t, c.readDev())
	old := slices.Concat(c.shardFiles(s.bucket, "overwritten"), c.shardFiles(s.bucket, "deleted"))
	s.write("PUT", "overwritten", reportLarge+1)
	s.write("DELETE", "deleted", 0)
	s.write("PUT", "added", reportLarge)
	s.write("PUT", "added-inline", 10)
	waitDeleted(t, old)
	testwait.Await(t, "data on the new node", func() error {
		info, err := c.infoOf(c.dir)
		if err == nil && (len(info.Drives) < 5 || info.Drives[4].Shards == 0) {
			err = fmt.Errorf("drives: %+v", info.Drives)
		}
		return err
	})
	c.run("admin", "rebalance", "status", "--wait", "--dir", c.dir)
	c.waitRepaired()
	s.newFiles = slices.Concat(c.shardFiles(s.bucket, "overwritten"), c.shardFiles(s.bucket, "added"))
}

// restore destroys two nodes and all metadata, and starts the other three from the backup.
func (s *reportScenario) restore() {
	t, c := s.t, s.c
	for _, n := range c.Nodes {
		c.kill(n.Name)
		must.Succeed(t, os.RemoveAll(filepath.Join(n.Data[0], "meta")))
	}
	moveAway(t, c.Nodes[2])
	moveAway(t, c.Nodes[3])
	s.newFiles = existingFiles(s.newFiles)
	waiting := []func(){c.recoverWait(c.Nodes[1]), c.recoverWait(c.Nodes[4])}
	c.wantRecover(c.Nodes[0], "", []string{"--lost", "n3,n4", "--backup", s.file, "--key-file", s.key, "--yes"}, "Recovered.")
	for _, finished := range waiting {
		finished()
	}
	c.env = append(c.env, "OBJ_VERIFY_INTERVAL=1s") // orphans would go within seconds
	for _, i := range []int{0, 1, 4} {
		c.serve(t, c.Nodes[i], c.Nodes[i].Data, "--existing")
	}
	c.waitGroups(3, c.Nodes[0])
}

// checkLoad expects each write of the load to be readable, or else to be later than the backup's start and reported. It returns
// the findings in other buckets.
func (s *reportScenario) checkLoad(findings []string) []string {
	for i, key := range s.load.acked {
		body := disasterBody("load", key)
		a := s.rc.settled(s.t, s.c.Nodes[0].S3, "GET", "load", key, nil)
		listed := slices.Contains(findings, fmt.Sprintf("unrecorded load/%s %d true none", key, len(body)))
		readable, lost := a.status == http.StatusOK && bytes.Equal(a.body, body), a.status == http.StatusNotFound && i >= s.saved
		if inline := len(body) <= 8<<10; (!readable && !lost) || listed != (lost && !inline) {
			s.t.Errorf("write %d of the load, with %d before the backup: status %d, listed %t", i, s.saved, a.status, listed)
		}
	}
	return slices.DeleteFunc(slices.Clone(findings), func(f string) bool { return strings.HasPrefix(f, "unrecorded load/") })
}

func TestTheRecoveryReportListsWhatChangedSinceTheBackup(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	c := startCluster(t, options{env: append(disasterEnv(), "OBJ_PUT_GRACE=10s")})
	s := &reportScenario{stored: newStored(t, c, "data"), key: c.backupKey(), file: filepath.Join(t.TempDir(), "backup")}
	locked := storeLocked(t, c)
	s.backUpUnderLoad()
	locked.unsaved = locked.putInline()
	s.change()
	s.restore()

	n1 := c.through(c.Nodes[0])
	if out := n1.run("admin", "info", "--dir", n1.dir); !bytes.Contains(out, []byte("recovery is open")) {
		t.Errorf("admin info does not show the recovery:\n%s", out)
	}
	// Some objects have only one shard where the restored table says. Each has that chance of two in five.
	needsReport := func(i int) bool { return n1.goodShards(s.bucket, fmt.Sprint("kept-", i)) < 2 }
	for i := 0; !needsReport(i); i++ {
		if i == 39 {
			t.Fatal("no object depends on a moved shard")
		}
	}
	n1.expectFailure("The map lacks the drives", "admin", "recovery", "finish", "--confirm", "delete-2-unrecorded", "--dir", n1.dir)

	findings, summary := n1.recoveryReport()
	t.Logf("%s", n1.run("admin", "recovery", "report", "--dir", n1.dir))
	want := []string{
		fmt.Sprint("open-upload data/open ", reportSmall, " true"),
		fmt.Sprint("unreadable data/deleted ", reportLarge, " false"),
		fmt.Sprint("unreadable data/overwritten ", reportLarge, " false"),
		fmt.Sprint("unrecorded data/added ", reportLarge, " true none"),
		fmt.Sprint("unrecorded data/overwritten ", reportLarge+1, " true older"),
	}
	if got := s.checkLoad(findings); !slices.Equal(got, want) || summary.OpenUploadParts != 1 || !slices.Equal(summary.Status.LostNodes, []string{"n3", "n4"}) {
		t.Fatalf("got %q, want %q: %+v", got, want, summary)
	}
	for _, g := range summary.Status.Groups {
		if g.Source != "backup" || g.From.IsZero() || !g.From.Before(g.To) {
			t.Errorf("the window of group %d is %+v", g.Group, g)
		}
	}
	s.read(c.Nodes[1])

	n1.waitHealth(t, n1.dir, `\w+: a disaster recovery is open.*\nNext: [A-Z]`) // a sentence, and no longer the report's command

	s.write("PUT", "garbage", reportSmall)
	s.write("DELETE", "garbage", 0)
	n1.expectFailure("finishing needs --confirm "+summary.Confirm, "admin", "recovery", "finish", "--dir", n1.dir)
	again, later := n1.recoveryReport()
	if left := existingFiles(s.newFiles); !slices.Equal(again, findings) || later.Garbage == 0 || len(left) < 4 || len(left) != len(s.newFiles) {
		t.Fatalf("during the recovery, %v became %v, or the findings changed: %q, %+v", s.newFiles, left, again, later)
	}
	n1.run("admin", "recovery", "finish", "--confirm", summary.Confirm, "--dir", n1.dir)
	waitDeleted(t, s.newFiles)
	s.read(c.Nodes[4])
	locked.expectRestored()
	if out := n1.run("admin", "recovery", "status", "--dir", n1.dir); !bytes.HasPrefix(out, []byte("FINISHED")) {
		t.Errorf("the status is:\n%s", out)
	}
}
