package replication

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// flakyLink is a link that resets all its connections whenever it has carried a number of bytes.
type flakyLink struct {
	*link
	net.Listener
	mu struct {
		sync.Mutex
		conns          []*net.TCPConn
		carried        int64 // towards the destination, with headers
		every          int64 // 0 for no resets
		outage         time.Duration
		downUntil      time.Time
		resets         int
		acknowledged   map[int]bool // by part number
		repeated       []int        // parts that were sent after they had been acknowledged
		inFlight, peak int
		cutAfterParts  int // unless 0, the link goes down when so many are acknowledged
	}
}

func (r *rig) newFlakyLink(from, to *site) *flakyLink {
	f := &flakyLink{link: r.newLink(from, to)}
	f.mu.acknowledged = map[int]bool{}
	proxy := httptest.NewUnstartedServer(to.Through(f.watchParts))
	f.Listener, proxy.Listener = proxy.Listener, f
	proxy.Start()
	r.Cleanup(proxy.Close)
	f.arn = f.bucket + "-flaky"
	r.admin(from, "target", "add", f.arn, "--s3", proxy.URL, "--key-file", to.keyFile)
	f.start()
	f.drain()
	return f
}

func (f *flakyLink) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *flakyLink) Accept() (net.Conn, error) {
	c, err := f.Listener.Accept()
	if err != nil {
		return nil, err
	}
	f.locked(func() {
		f.mu.conns = append(f.mu.conns, c.(*net.TCPConn))
		if time.Now().Before(f.mu.downUntil) {
			c.Close()
		}
	})
	return flakyConn{c, f}, nil
}

type flakyConn struct {
	net.Conn
	link *flakyLink
}

func (c flakyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	f := c.link
	f.locked(func() {
		f.mu.carried += int64(n)
		if f.mu.every > 0 && f.mu.carried >= int64(f.mu.resets+1)*f.mu.every {
			f.resetLocked(f.mu.outage)
		}
	})
	return n, err
}

func (f *flakyLink) resetLocked(outage time.Duration) {
	for _, c := range f.mu.conns {
		_ = c.SetLinger(0) // it may be closed already
		c.Close()
	}
	f.mu.conns, f.mu.downUntil = nil, time.Now().Add(outage)
	f.mu.resets++
}

func (f *flakyLink) watchParts(w http.ResponseWriter, q *http.Request, pass http.Handler) {
	part, _ := strconv.Atoi(q.URL.Query().Get("partNumber"))
	if part == 0 || q.ContentLength < 1<<10 { // not the small parts that mark an upload
		pass.ServeHTTP(w, q)
		return
	}
	var resets int
	f.locked(func() {
		resets = f.mu.resets
		f.mu.inFlight++
		f.mu.peak = max(f.mu.peak, f.mu.inFlight)
		if f.mu.acknowledged[part] {
			f.mu.repeated = append(f.mu.repeated, part)
		}
	})
	defer f.locked(func() { f.mu.inFlight-- })
	stores.Edit(w, q, pass, func(h http.Header, _ []byte) {
		f.locked(func() {
			if h.Get("Etag") == "" || resets != f.mu.resets {
				return
			}
			f.mu.acknowledged[part] = true
			if len(f.mu.acknowledged) == f.mu.cutAfterParts {
				f.mu.cutAfterParts = 0
				f.resetLocked(time.Hour)
			}
		})
	})
}

const pythonUpload = `
import hashlib, os, sys, objstore_rdma
url, bucket, size, part_size = sys.argv[1:]
data = os.urandom(int(size))
options = {"part_size": int(part_size)} if int(part_size) else {}
with objstore_rdma.Client(url, transport="http", **options) as client:
    client.put_from(bucket, "checkpoint", data)
print(hashlib.sha256(data).hexdigest())
`

// upload writes an object with the Python package, and returns its SHA-256. Parts of 0 are the default.
func (f *flakyLink) upload(size, partBytes int64) string {
	src, err := filepath.Abs("../../python/src")
	f.Check(err)
	cmd := f.command(f.from, testcluster.Python(f, "botocore"), "-B", "-c", pythonUpload,
		f.from.URL, f.bucket, fmt.Sprint(size), fmt.Sprint(partBytes))
	cmd.Env = append(cmd.Env, "PYTHONPATH="+src)
	out, _ := f.Exec(0, cmd)
	return strings.TrimSpace(out)
}

func (f *flakyLink) openUploads() int {
	page, err := minio.Core{Client: f.to.Client}.ListMultipartUploads(f.Context(), f.replica, "checkpoint", "", "", "", 10)
	f.Check(err)
	return len(page.Uploads)
}

// arrives waits for the copy of an upload, and returns how many times its size the link has carried.
func (f *flakyLink) arrives(sum string) (times float64) {
	f.Helper()
	f.drain()
	body, err := f.to.GetObject(f.Context(), f.replica, "checkpoint", minio.GetObjectOptions{})
	f.Check(err)
	defer body.Close()
	h := sha256.New()
	size, err := io.Copy(h, body)
	f.Check(err)
	if fmt.Sprintf("%x", h.Sum(nil)) != sum || len(f.versions(f.to, f.replica, "")) != 1 || f.openUploads() != 0 {
		f.Error("want one equal copy, and no open upload")
	}
	f.locked(func() {
		times = float64(f.mu.carried) / float64(size)
		f.Logf("%d MiB with %d resets: the link carried %.4f times the size, with up to %d parts in flight",
			size>>20, f.mu.resets, times, f.mu.peak)
		if f.mu.repeated != nil || len(f.mu.acknowledged) == 0 {
			f.Errorf("of %d acknowledged parts, these were sent again: %v", len(f.mu.acknowledged), f.mu.repeated)
		}
	})
	return times
}

func TestBytesCrossTheLinkOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source := r.startSite(1)
	destinations := map[string]*site{"objstore": r.startDestination()}
	if testcluster.SoakSize(false, true) {
		destinations["MinIO"] = r.startMinIO()
	}
	size, partBytes := testcluster.SoakSize[int64](50<<20, 1<<30), testcluster.SoakSize[int64](5<<20, 0)
	withResets := func(f *flakyLink, partBytes int64) {
		f.locked(func() { f.mu.every, f.mu.outage = size/4, testcluster.SoakSize(0, 2*time.Second) })
		f.arrives(f.upload(size, partBytes))
	}
	for vendor, to := range destinations {
		r.subtest(vendor+"/without resets", func(r *rig) {
			f := r.newFlakyLink(source, to)
			if f.arrives(f.upload(size, partBytes)) > 1.05 {
				r.Error("want at most 1.05 times the size")
			}
		})
		r.subtest(vendor+"/with resets", func(r *rig) { withResets(r.newFlakyLink(source, to), partBytes) })
		r.subtest(vendor+"/one PUT with resets", func(r *rig) {
			testcluster.Soak(r)
			withResets(r.newFlakyLink(source, to), size)
		})
		r.subtest(vendor+"/an outage and a restart", func(r *rig) {
			testcluster.Soak(r)
			outageAndRestart(r.newFlakyLink(source, to))
		})
		r.subtest(vendor+"/a stop, a pause and a removed rule", func(r *rig) {
			testcluster.Soak(r)
			stoppedUpload(r.newFlakyLink(source, to))
		})
	}
}

func outageAndRestart(f *flakyLink) {
	f.locked(func() { f.mu.cutAfterParts = 110 }) // more than a page of ListParts
	sum := f.upload(1<<30, 5<<20)
	f.await(f.from, "the status to show the outage", func() bool { return f.backlog().LastError != "" })
	f.Check(testcluster.StopNodes(syscall.SIGKILL, f.from.Running()...))
	f.restart(f.from)
	f.locked(func() { f.mu.downUntil = time.Time{} })
	f.arrives(sum)
}

func stoppedUpload(f *flakyLink) {
	f.admin(f.from, "target", "set", f.arn, "--rate", "4MiB")
	f.upload(1<<30, 5<<20)
	progresses := func() {
		var before int
		f.locked(func() { before = len(f.mu.acknowledged) })
		f.await(f.from, "more parts", func() (more bool) {
			f.locked(func() { more = len(f.mu.acknowledged) > before+4 })
			return more
		})
	}
	progresses()
	f.Check(f.from.Stop())
	f.restart(f.from)
	f.put("small", "its arrival starts the search for stale uploads")
	progresses()
	f.control("pause")
	f.control("resume")
	progresses()
	f.Remove(f.from.Server, f.bucket, "replication")
	f.await(f.from, "the upload to be aborted", func() bool { return f.openUploads() == 0 })
	f.locked(func() {
		if f.mu.repeated != nil {
			f.Errorf("these parts were sent again: %v", f.mu.repeated)
		}
	})
}
