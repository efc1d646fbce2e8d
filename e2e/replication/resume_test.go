package replication

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testdoc"
	"objstore/internal/test/testrand"
)

// savePace is how a job loads its link. Each step saves two checkpoints.
type savePace struct {
	name                            string
	checkpointMiB, linkMiBPerSecond int
	pause                           time.Duration // between steps
	window                          time.Duration // in which the source is destroyed
}

// A copy that lasts over 5 s is passed by the change log's cursor.
var savePaces = []savePace{
	{"saves-outpace-the-link", 1, 3, 300 * time.Millisecond, 6 * time.Second},
	{"long-copies", 20, 6, 7 * time.Second, 12 * time.Second},
	{"the-link-keeps-up", 2, 8, 700 * time.Millisecond, 4 * time.Second},
	{"long-copies-fall-behind", 6, 2, 4 * time.Second, 16 * time.Second},
}

var (
	checkpointBuckets = []string{"one-path", "rotating"} // as in training_job.py
	checkpointFile    = regexp.MustCompile(`__\d+_[0-9a-f]+\.distcp`)
)

func TestATrainingJobResumesAtTheSecondSite(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	python := testcluster.InstallPythonWheel(t, "../..", "s3fs")
	seed := testrand.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	for round := range 20 {
		pace := savePaces[round%len(savePaces)]
		lifetime := time.Duration(random.Int64N(int64(pace.window)))
		t.Run(fmt.Sprintf("%02d-%s", round+1, pace.name), func(t *testing.T) {
			j := &trainingJob{rig: newRig(t), python: python, pace: pace}
			j.prepare()
			j.saveUntilDisaster(lifetime)
			j.failOver()
		})
	}
}

// trainingJob is testdata/training_job.py with its two sites.
type trainingJob struct {
	*rig
	python   string
	pace     savePace
	main, dr *site
	link     *longHaul
	key      admin.Key
	ca       string // the fingerprint of main's
}

func (j *trainingJob) prepare() {
	j.main, j.dr = j.startSite(1), j.startDestination()
	j.link = j.startLongHaul(j.dr, 50*time.Millisecond, j.pace.linkMiBPerSecond<<20)
	j.admin(j.main, "target", "add", "dr", "--s3", j.link.url, "--key-file", j.dr.keyFile, "--ca-file", j.cert.File)
	for _, bucket := range checkpointBuckets {
		j.VersionedBucket(j.main.Server, bucket)
		j.VersionedBucket(j.dr.Server, bucket)
		j.Set(j.main.Server, bucket, "replication", rule("dr", bucket, ""))
	}
	j.key = adminJSON[admin.Key](j.rig, j.main, "user", "add", "trainer", "--policy", "read-write")
	j.Exec(0, j.Command(j.binary, "admin", "backup", "keygen", "backup.key"))
	j.ca = adminJSON[struct {
		CA string `json:"ca_fingerprint"`
	}](j.rig, j.main, "backup", "monday.backup", "--key-file", "backup.key.pub").CA
}

// at prepares a run of the job. Only the endpoint differs between the sites.
func (j *trainingJob) at(s *site, mode, argument string) *exec.Cmd {
	script, err := filepath.Abs("testdata/training_job.py")
	j.Check(err)
	cmd := j.Command(j.python, script, mode, strconv.Itoa(j.pace.checkpointMiB), argument)
	cmd.Env = append(cmd.Env, "AWS_ENDPOINT_URL="+s.URL, "AWS_CA_BUNDLE="+j.cert.File, "OBJSTORE_RDMA=auto",
		"AWS_ACCESS_KEY_ID="+j.key.AccessKey, "AWS_SECRET_ACCESS_KEY="+j.key.Secret, "OMP_NUM_THREADS=1")
	return cmd
}

// saveUntilDisaster destroys the source some time after a checkpoint of each kind has arrived.
func (j *trainingJob) saveUntilDisaster(lifetime time.Duration) {
	job, err := testcluster.StartProcess(j.at(j.main, "save", fmt.Sprint(j.pace.pause.Seconds())), must.TempFile(j, ""))
	j.Check(err)
	defer job.Kill()
	saves := func() int {
		j.Check(job.Err())
		return strings.Count(job.Output(), "saved step")
	}
	j.await(j.main, "the first save", func() bool { return saves() > 0 })
	for _, bucket := range checkpointBuckets {
		j.await(j.main, "a checkpoint in the copy of "+bucket, func() bool { return saves() > 0 && j.newestComplete(bucket) != "" })
	}
	retry.Pause(j.Context(), lifetime)
	j.Logf("the source is destroyed %v after the first arrival, with %d steps saved", lifetime, saves())
	j.link.cut() // or the sockets' buffers would outlive the source
	j.destroy(j.main)
}

// newestComplete returns the last folder at dr that has all the files that its .metadata names.
func (j *trainingJob) newestComplete(bucket string) (newest string) {
	var keys []string
	for o := range j.dr.ListObjectsIter(j.Context(), bucket, minio.ListObjectsOptions{Recursive: true}) {
		j.Check(o.Err)
		keys = append(keys, o.Key)
	}
	for _, key := range keys {
		folder := path.Dir(key)
		if path.Base(key) != ".metadata" || len(folder) < len(newest) {
			continue
		}
		status, _, body := j.Try(j.dr.Server, http.MethodGet, bucket+"/"+key, "", "")
		missing := func(file string) bool { return !slices.Contains(keys, folder+"/"+file) }
		if status == http.StatusOK && !slices.ContainsFunc(checkpointFile.FindAllString(string(body), -1), missing) {
			newest = folder
		}
	}
	return newest
}

// histories describes the versions at dr in the order in which the job wrote them.
func (j *trainingJob) histories() string {
	var lines []string
	for _, bucket := range checkpointBuckets {
		for _, o := range j.versions(j.dr, bucket, "") {
			lines = append(lines, fmt.Sprintf("%s %s %s size=%d marker=%t",
				bucket, o.LastModified.Format("15:04:05.000"), o.Key, o.Size, o.IsDeleteMarker))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// documented returns the first block under a heading of the manual.
func (j *trainingJob) documented(page, heading string) string {
	for _, b := range testdoc.Blocks(j.T, "../../docs/"+page) {
		if b.Heading == heading {
			return b.Text
		}
	}
	j.Fatalf("%s has no block under %q", page, heading)
	return ""
}

func (j *trainingJob) failOver() {
	j.admin(j.dr, "user", "disable", "replicator")
	script := strings.NewReplacer("objstore ", strconv.Quote(j.binary)+" ", "$CA", j.ca).
		Replace(j.documented("operations/recovery.md", "Import identities into another cluster"))
	j.Exec(0, j.command(j.dr, "env", "OBJSTORE_DIRS="+j.dr.Nodes[0].Dirs[0], "bash", "-euc", script))
	j.Check(j.dr.Stop()) // ends the writes that had crossed the link, so that the next listing is final
	j.restart(j.dr)

	histories, newest := j.histories(), j.newestComplete("rotating")
	out, err := j.at(j.dr, "resume", must.TempFile(j, j.documented("training.md", "Resume at a second site"))).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "resumed from rotating/"+newest+" ") {
		j.Fatalf("the job must resume from %q and from latest: %v\n%s\nThe second site had:\n%s", newest, err, out, histories)
	}
	j.Logf("%q", regexp.MustCompile(`resumed from.*`).FindAll(out, -1))
}
