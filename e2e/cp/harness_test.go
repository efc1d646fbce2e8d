package cp

import (
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

const partBytes = 16 << 20

func TestMain(m *testing.M) {
	if err := testenv.PrivateMounts(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func TestCp(t *testing.T) {
	shared := stores.New(t)
	cluster, store := shared.StartCluster()
	for bucket, test := range map[string]func(*rig){
		"paths-follow-the-aws-cli":               testPaths,
		"a-tree-comes-back-in-batches":           testTree,
		"a-rerun-copies-only-differences":        testRerun,
		"links-in-the-source-are-followed":       testSourceLinks,
		"no-key-writes-outside":                  testEscapes,
		"no-key-writes-through-a-link":           testCheckpointLinks,
		"an-equal-file-behind-a-link-is-skipped": testHuggingFaceCache,
		"only-the-named-files-change":            testRandomTrees,
		"a-replaced-file-keeps-its-owner":        testOwners,
		"keys-that-differ-in-case-share-no-file": testIgnoredCase,
		"streams-are-written-in-place":           testStreams,
		"a-stream-never-mixes-versions":          testChangedStream,
		"a-slow-reader-holds-the-stream-back":    testSlowReader,
		"patterns-leave-paths-out":               testExclude,
		"a-pattern-is-read-as-it-was-meant":      testPatternSlips,
		"no-excluded-file-is-touched":            testRandomPatterns,
		"an-object-near-its-expiry-is-renewed":   testExpiry,
		"a-short-retention-is-renewed":           testRetention,
		"a-plain-object-gets-the-new-encryption": testNewEncryption,
		"a-dry-run-changes-nothing":              testDryRun,
		"a-profile-is-enough":                    testProfile,
		"every-kind-of-checksum-is-verified":     testChecksums,
		"no-checksum-is-no-proof":                testNoProof,
		"encrypted-objects-are-verified":         testEncryption,
		"a-changing-file-is-never-mixed":         testChangingFile,
		"a-replaced-object-is-never-mixed":       testReplacedObject,
		"failed-requests-are-repeated":           testRetries,
		"an-interrupted-upload-is-aborted":       testInterruptedUpload,
		"an-interrupted-download-leaves-no-file": testInterruptedDownload,
		"a-full-disk-stops-the-run":              testFullDisk,
	} {
		t.Run(bucket, func(t *testing.T) {
			r := &rig{Rig: stores.New(t), store: store, dir: cluster.Dir, bucket: bucket, endpoint: store.URL}
			r.Call(store, http.MethodPut, bucket, "", "")
			test(r)
		})
	}
}

// rig is a bucket and a working folder.
type rig struct {
	stores.Rig
	store            stores.Server
	dir              string // of the cluster
	bucket, endpoint string
}

// files maps paths to contents.
type files map[string]string

// command prepares objstore cp. In line, @ stands for s3://BUCKET.
func (r *rig) command(line string) *exec.Cmd {
	cmd := r.Command(testcluster.MustBinary(r.T), strings.Fields("cp "+strings.ReplaceAll(line, "@", "s3://"+r.bucket))...)
	cmd.Env = slices.Concat(cmd.Env, r.store.Keys(), []string{"AWS_ENDPOINT_URL=" + r.endpoint, "OBJSTORE_RDMA=off"})
	return cmd
}

// cp requires an exit status and some texts, and returns the output.
func (r *rig) cp(status int, line string, texts ...string) string {
	r.Helper()
	out, errs := r.Exec(status, r.command(line))
	r.Mentions(out+errs, texts...)
	return out + errs
}

func (r *rig) path(name string) string { return filepath.Join(r.Home, name) }

func (r *rig) write(dir string, all files) {
	for name, content := range all {
		path := r.path(dir + "/" + name)
		r.Check(os.MkdirAll(filepath.Dir(path), 0o755))
		r.Check(os.WriteFile(path, []byte(content), 0o644))
	}
}

func (r *rig) put(key, content string, header ...string) {
	r.Put(r.store, r.bucket+"/"+key, content, header...)
}

// read returns the regular files below a folder.
func (r *rig) read(dir string) files {
	got, root := files{}, os.DirFS(r.path(dir))
	r.Check(fs.WalkDir(root, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := fs.ReadFile(root, name)
		got[name] = string(content)
		return err
	}))
	return got
}

// has requires exactly these regular files below a folder.
func (r *rig) has(dir string, want files) {
	r.Helper()
	if got := r.read(dir); !maps.Equal(got, want) {
		r.Fatalf("%s has %.40q, expected %.40q", dir, got, want)
	}
}

func (r *rig) hasNoUploads() {
	r.Helper()
	if _, list := r.Call(r.store, http.MethodGet, r.bucket, "uploads=", ""); strings.Contains(string(list), "<Upload>") {
		r.Fatalf("an upload remains: %s", list)
	}
}

// through sends the requests of later commands through a fault.
func (r *rig) through(f stores.Fault) { r.endpoint = r.Proxy(r.store, f).URL }

// before calls f before each request is passed on.
func (r *rig) before(f func(*http.Request)) {
	r.through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		f(q)
		pass.ServeHTTP(w, q)
	})
}

func isBatch(q *http.Request) bool { return q.URL.Query().Has("objstore-batch") }

func isSecondPiece(q *http.Request) bool {
	return q.URL.Query().Get("partNumber") == "2" || strings.HasPrefix(q.Header.Get("Range"), "bytes=16777216-")
}

// damageReads flips a bit in each response with object data.
func (r *rig) damageReads() {
	r.through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(h http.Header, body []byte) {
			if q.Header.Get("Range") != "" || (isBatch(q) && h.Get("Content-Type") == "application/octet-stream") {
				body[len(body)-1] ^= 1
			}
		})
	})
}

func (r *rig) countRequests() *atomic.Int64 {
	var n atomic.Int64
	r.before(func(*http.Request) { n.Add(1) })
	return &n
}

// startStalled returns a command whose second range or part gets no answer.
func (r *rig) startStalled(line string) *testcluster.Process {
	stalled := make(chan struct{})
	var once sync.Once
	r.through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if !isSecondPiece(q) {
			pass.ServeHTTP(w, q)
			return
		}
		once.Do(func() { close(stalled) })
		<-r.Context().Done()
	})
	p, err := testcluster.StartProcess(r.command(line), filepath.Join(r.TempDir(), "log"))
	r.Check(err)
	r.endpoint = r.store.URL
	select {
	case <-stalled:
	case <-p.Exited():
		r.Fatalf("it ended early: %s", p.Output())
	}
	return p
}
