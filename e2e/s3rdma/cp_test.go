package s3rdma

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// cpRig runs objstore cp with one emulated port, against a cluster with the bucket "bucket".
type cpRig struct {
	stores.Rig
	c *cluster
}

func startCpRig(t *testing.T, nodes int) *cpRig {
	r := &cpRig{stores.New(t), start(t, nodes)}
	r.c.bucket(r.c.client(0, nil), "bucket")
	return r
}

func (r *cpRig) withKeys(program string, args ...string) *exec.Cmd {
	cmd := r.Command(program, args...)
	cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID="+r.c.accessKey, "AWS_SECRET_ACCESS_KEY="+r.c.secretKey)
	return cmd
}

func (r *cpRig) cp(args ...string) *exec.Cmd {
	var urls []string
	for _, n := range r.c.nodes {
		urls = append(urls, n.url())
	}
	cmd := r.withKeys(r.c.bin, append([]string{"cp", "-r"}, args...)...)
	cmd.Env = append(double.Env(cmd.Env, double.Lib(), r.c.fabric, "mlx5_0@"+clientAddr),
		"AWS_ENDPOINT_URL="+urls[0], "OBJSTORE_ENDPOINTS="+strings.Join(urls, " "))
	return cmd
}

func (r *cpRig) succeeds(cmd *exec.Cmd, texts ...string) {
	r.Helper()
	out, _ := r.Exec(0, cmd)
	r.Mentions(out, texts...)
}

// streams replaces a file with the command's standard output.
func (r *cpRig) streams(cmd *exec.Cmd, name string) {
	r.Helper()
	f, err := os.Create(filepath.Join(r.Home, name))
	r.Check(err)
	cmd.Stdout, cmd.Stderr = f, r.Output()
	r.Check(errors.Join(cmd.Run(), f.Close()))
}

func (r *cpRig) randomFile(name string, size int64) {
	path := filepath.Join(r.Home, name)
	r.Check(os.MkdirAll(filepath.Dir(path), 0o755))
	f, err := os.Create(path)
	r.Check(err)
	_, err = io.CopyN(f, testrand.Stream(r.T), size)
	r.Check(errors.Join(err, f.Close()))
}

// goSources copies a folder of the Go distribution.
func (r *cpRig) goSources(folder, to string) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	r.Check(err)
	r.Check(os.CopyFS(filepath.Join(r.Home, to), os.DirFS(filepath.Join(strings.TrimSpace(string(root)), folder))))
}

// compareAndRemove requires that the folder "out" equals another.
func (r *cpRig) compareAndRemove(original string) {
	r.Helper()
	r.Exec(0, r.Command("diff", "-rq", original, "out"))
	r.Check(os.RemoveAll(filepath.Join(r.Home, "out")))
}

// throughDeath kills a node once the cluster has served some requests of the command, and restarts it afterwards.
func (r *cpRig) throughDeath(victim int, requests float64, cmd *exec.Cmd, transport string) {
	const series = "objstore_s3_requests_total"
	c, n := r.c, r.c.nodes[victim]
	served := func() (sum float64) {
		for i := range c.nodes {
			sum += c.metric(i, series)
		}
		return sum
	}
	enough := served() + requests
	p, err := testcluster.StartProcess(cmd, filepath.Join(r.TempDir(), "log"))
	r.Check(err)
	c.poll("the first requests", func() error {
		p.Signal(syscall.SIGCONT)
		defer p.Signal(syscall.SIGSTOP) // so that it cannot finish between two looks
		if now := served(); now < enough {
			return fmt.Errorf("%v of %v: %s", now, enough, p.Output())
		}
		return nil
	})
	n.Kill()
	p.Signal(syscall.SIGCONT)
	<-p.Exited()
	peakMiB := cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss >> 10
	r.Logf("%q: peak memory %d MiB\n%s", cmd.Args[1:], peakMiB, p.Output())
	if !cmd.ProcessState.Success() || peakMiB >= 1024 {
		r.Fatalf("%s, expected success in under 1 GiB", cmd.ProcessState)
	}
	r.Mentions(p.Output(), "iB by "+transport, "failed at "+n.url())
	r.Check(n.Start())
	r.Check(c.servers.AwaitReady(r.Context()))
}

// refusesTheURLOfAnotherCluster acts as after a failover that has left OBJSTORE_ENDPOINTS as it was.
func (r *cpRig) refusesTheURLOfAnotherCluster() {
	second := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Server", "objstore")
		w.Header().Set("X-Objstore-Cluster", "dr")
	}))
	defer second.Close()
	cmd := r.cp("in", "s3://bucket/misplaced")
	cmd.Env = append(cmd.Env, "AWS_ENDPOINT_URL="+second.URL)
	_, problems := r.Exec(1, cmd)
	r.Mentions(problems, second.URL+` is in "dr"`, "OBJSTORE_ENDPOINTS")
}

func TestCpCopiesATreeBothWaysThroughANodesDeath(t *testing.T) {
	r := startCpRig(t, 4)
	r.randomFile("in/large", testcluster.SoakSize[int64](128<<20, 6<<30)+12345)
	r.goSources(testcluster.SoakSize("src/encoding", "src"), "in/tree")
	// In CI, few requests at a time leave many for after the death.
	concurrency := "--concurrency=" + testcluster.SoakSize("2", "64")
	requests := testcluster.SoakSize(5.0, 100)
	r.throughDeath(0, requests, r.cp("in", "s3://bucket", concurrency), "RDMA")
	r.throughDeath(1, requests, r.cp("s3://bucket", "out", concurrency), "RDMA")
	r.succeeds(r.cp("s3://bucket", "out"), "Copied 0 files")
	r.refusesTheURLOfAnotherCluster()
	r.streams(r.cp("s3://bucket/large", "-", "--recursive=false"), "out/large")
	r.compareAndRemove("in")
	r.throughDeath(2, requests, r.cp("s3://bucket", "out", concurrency, "--no-rdma"), "HTTP")
	r.compareAndRemove("in")
}

func TestCpUsesHTTPWhereRDMAIsImpossible(t *testing.T) {
	r := startCpRig(t, 1)
	r.randomFile("in/large", 17<<20)
	r.randomFile("in/a b+c", 20_000)
	roundTrip := func(remote, reason string, env ...string) {
		t.Helper()
		for _, want := range [][]string{{": 17 MiB by HTTP", reason}, {"Skipped 2 files"}} {
			for _, cmd := range []*exec.Cmd{r.cp("in", remote), r.cp(remote, "out")} {
				cmd.Env = append(cmd.Env, env...)
				r.succeeds(cmd, want...)
			}
		}
		stream := r.cp(remote+"/large", "-", "--recursive=false")
		stream.Env = append(stream.Env, env...)
		r.streams(stream, "out/large")
		r.compareAndRemove("in")
	}
	roundTrip("s3://bucket/no-adapter", "Reason for HTTP", double.Env(nil, double.Lib(), r.c.fabric, "")...)

	r.Check(double.SetFaultsOf(r.c.fabric, "faults-cp", "nopin any 12 -1"))
	roundTrip("s3://bucket/memlock", "ulimit -l", double.EnvFaults+"=faults-cp")
	// The host does not have this port's address, as behind NAT, so the node forbids its tokens.
	roundTrip("s3://bucket/forbidden", "403", double.Env(nil, double.Lib(), r.c.fabric, "mlx5_0@10.77.0.99")...)

	minio := r.StartMinIO(stores.MinIO{})
	r.Call(minio, http.MethodPut, "foreign", "", "")
	proxy := r.Proxy(minio, func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if request := strings.ToLower(fmt.Sprint(q.URL.Path, q.Header)); strings.Contains(request, "-rdma") || strings.Contains(request, "/rdma/") {
			t.Errorf("MinIO got %s", request)
		}
		pass.ServeHTTP(w, q)
	})
	roundTrip("s3://foreign", "the store is not objstore", append(minio.Keys(), "AWS_ENDPOINT_URL="+proxy.URL)...)
}
