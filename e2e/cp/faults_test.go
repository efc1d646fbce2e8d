package cp

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

func testChangingFile(r *rig) {
	version := func(n int64) files { return files{"f": string(testrand.Bytes(partBytes+100, n))} }
	var changes atomic.Int64
	r.write("in", version(0))
	r.before(func(q *http.Request) {
		if q.URL.Query().Get("partNumber") == "1" && changes.Load() < 4 {
			r.write("in", version(changes.Add(1)))
		}
	})
	r.cp(1, "in/f @ --concurrency 1", "changed while it was copied")
	r.cp(3, "@/f out/")
	r.cp(0, "in/f @ --concurrency 1")
	r.hasNoUploads()
	r.cp(0, "@/f out/")
	r.has("out", version(4))
}

func testReplacedObject(r *rig) {
	r.put("large", string(testrand.Bytes(partBytes+1)))
	r.put("small", "old")
	r.before(func(q *http.Request) {
		if isSecondPiece(q) {
			r.put("large", "shorter")
		} else if isBatch(q) {
			r.put("small", "longer")
		}
	})
	r.cp(0, "-r @ out")
	r.has("out", files{"large": "shorter", "small": "longer"})
}

func testRetries(r *rig) {
	var seen sync.Map
	r.through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		_, again := seen.LoadOrStore(q.Method+q.RequestURI, true)
		switch {
		case again && !isBatch(q):
			pass.ServeHTTP(w, q)
		case q.Method == http.MethodPost && q.URL.Query().Has("uploadId"):
			fmt.Fprint(w, "<Error><Code>InternalError</Code></Error>")
		default:
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	tree := files{"large": string(testrand.Bytes(partBytes + 1)), "small": "small"}
	r.write("in", tree)
	r.cp(0, "-r in @")
	r.cp(0, "-r @ out")
	r.has("out", tree)
}

func (r *rig) interrupt(p *testcluster.Process) {
	p.Signal(syscall.SIGINT)
	<-p.Exited()
	if status := p.Cmd.ProcessState.ExitCode(); status != 130 {
		r.Fatalf("status %d: %s", status, p.Output())
	}
}

func testInterruptedUpload(r *rig) {
	r.write(".", files{"f": string(testrand.Bytes(partBytes + 1))})
	r.interrupt(r.startStalled("f @"))
	r.hasNoUploads()
	r.cp(3, "@/f out")
}

func testInterruptedDownload(r *rig) {
	content := string(testrand.Bytes(partBytes + 1))
	r.put("d/f", content)
	r.write("out", files{"d/f": "old"})
	r.interrupt(r.startStalled("-r @ out"))
	r.has("out", files{"d/f": "old"})

	running := r.startStalled("-r @ out")
	r.cp(0, "-r @ out")
	running.Kill()
	if left, _ := filepath.Glob(r.path("out/d/.objstore-cp-*")); len(left) != 1 {
		r.Fatalf("found %q, expected that the second run spared the first one's file", left)
	}
	r.cp(0, "-r @ out")
	r.has("out", files{"d/f": content})
}

func testFullDisk(r *rig) {
	if out, err := r.Command("unshare", "-rm", "true").CombinedOutput(); err != nil {
		testenv.Missing(r, "no mount namespace: %v: %s", err, out)
	}
	r.Check(os.Mkdir(r.path("out"), 0o755))
	for _, size := range []int{1 << 20, partBytes} {
		r.put("f", string(testrand.Bytes(size)))
		cp := r.command("-r @ out")
		const script = `mount -t tmpfs -o size=64k none out && "$0" "$@"; status=$?; ls -A out; exit $status`
		cmd := r.Command("unshare", append([]string{"-rm", "sh", "-c", script}, cp.Args...)...)
		cmd.Env = cp.Env
		left, errs := r.Exec(1, cmd)
		r.Mentions(errs, "stopped at", "no space left")
		if left != "" {
			r.Errorf("it left %s", left)
		}
	}
}
