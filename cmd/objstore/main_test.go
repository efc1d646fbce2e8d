package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/cmd/objstore/devcluster"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
	"objstore/internal/test/testport"
)

// run executes a command line and returns what it printed.
func run(t *testing.T, environ []string, args ...string) (code int, out, errs string) {
	t.Helper()
	var o, e bytes.Buffer
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	code = execute(ctx, args, env{environ: environ, out: &o, err: &e})
	return code, o.String(), e.String()
}

// fakeNode is behind the admin API of these tests.
type fakeNode struct {
	servertest.Node
	err error
}

func (f fakeNode) Info(context.Context) (admin.Info, error) {
	return admin.Info{ClusterID: "c1", Formed: true, Nodes: []admin.NodeInfo{{ID: 1, Name: "n1", State: admin.StateAlive}, {ID: 2, Name: "n2", State: admin.StateAlive}}}, f.err
}

func (f fakeNode) Object(_ context.Context, bucket, key string) (admin.ObjectReport, error) {
	return admin.ObjectReport{Bucket: bucket, Key: key, Version: "v1", Shards: []admin.ShardReport{{State: admin.ShardOK}}}, f.err
}

func (f fakeNode) Drive(_ context.Context, req admin.DriveRequest) (admin.DriveTask, error) {
	return admin.DriveTask{Drive: req.Drive, Op: req.Op, State: "fenced", Error: map[bool]string{true: "it broke"}[req.Drive == 9]}, f.err
}

func (f fakeNode) Token(_ context.Context, ttl time.Duration, _ string) (admin.Token, error) {
	return admin.Token{Token: "objt1." + ttl.String()}, f.err
}

func (f fakeNode) Speed(_ context.Context, r admin.SpeedRequest) (admin.SpeedResult, error) {
	return admin.SpeedResult{SpeedRequest: r, Shards: 3, Bytes: 3 * r.Size, Seconds: 1, BytesPerSecond: 3 * float64(r.Size), Carried: map[string]uint64{"tcp": 3 * r.Size}}, f.err
}

// Check answers with the facts of a host, in the JSON of an agent.
func (f fakeNode) Check(_ context.Context, node uint32, q fabric.Question) (fabric.Answer, error) {
	b, err := json.Marshal(&fabric.Host{Name: "host", Devices: fabric.Reading[[]string]{State: fabric.Absent}, Node: &fabric.NodeFacts{ID: node}})
	if err != nil {
		return fabric.Answer{}, err
	}
	return fabric.Answer{Done: true, Body: b}, f.err
}

// adminServer serves the admin API for the access key "root" and writes a dev.json that names it.
func adminServer(t *testing.T, err error) (url, dir string) {
	t.Helper()
	h := servertest.Handler(t, server.Config{Authorize: func(r *http.Request, action string) (server.Caller, error) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=root/") {
			return server.Caller{}, oerr.Errorf("test", oerr.PermissionDenied, "not root")
		}
		return servertest.AsRoot(r, action)
	}}, fakeNode{err: err})
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	dir = t.TempDir()
	writeFile(t, filepath.Join(dir, "dev.json"), devcluster.State{AccessKey: "root", SecretKey: "secret", Region: "us-east-1",
		Nodes: []devcluster.NodeState{{Name: "n1", Admin: "http://127.0.0.1:1", S3: "http://127.0.0.1:1"}, {Name: "n2", Admin: s.URL, S3: s.URL}}})
	return s.URL, dir
}

func writeFile(t *testing.T, path string, v any) {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestEveryCommandDocumentsItsExitStatus(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.HasParent() && !strings.Contains(c.Long, "EXIT STATUS") {
			t.Errorf("%s: no EXIT STATUS in its help", c.CommandPath())
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRoot(env{}))
}

func TestWrongUseIsStatusTwoAndSaysWhatWasRead(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		args []string
		env  []string
		want string
	}{
		{args: []string{"explode"}, want: "explode"},
		{args: []string{"cluster", "token", "--replace", " "}, want: "only whitespace"},
		{args: []string{"config", "extra"}, want: `"extra"`},
		{args: []string{"config", "--nope"}, want: "--nope"},
		{args: []string{"config"}, env: []string{"OBJ_SHARD_TSL=off"}, want: "OBJ_SHARD_TLS?"},
		{args: []string{"server"}, want: "data folders, not 0"},
		{args: []string{"server", dir, dir + "/"}, want: "given twice"},
		{args: []string{"server", dir, "--s3", "127.0.0.1:0"}, want: `--s3: the port must be`},
		{args: []string{"server", dir, "--gossip", "h:70000"}, want: `--gossip: invalid address "h:70000"`},
		{args: []string{"server", dir, "--join", "h"}, want: "--token-file"},
		{args: []string{"server", dir, "--existing", "--join", "127.0.0.1:99999"}, want: "65535"},
		{args: []string{"server", dir, "--join", "h", "--token-file", "f", "--bootstrap-expect", "4"}, want: "creates a cluster or joins one"},
		{args: []string{"server", dir, "--bootstrap-expect", "256"}, want: "nodes from 1 to"},
		{args: []string{"server", dir, "--bootstrap-expect", "0"}, want: "nodes from 1 to"},
		{args: []string{"server", dir, "--existing", "--bootstrap-expect", "4"}, want: "for the first start"},
		{args: []string{"dev", "--nodes", "256", "--dir", dir}, want: "nodes: invalid value 256"},
		{args: []string{"dev", "--nodes", "0", "--dir", dir}, want: "--nodes must be at least 1"},
		{args: []string{"dev", "--host", "nowhere", "--dir", dir}, want: `"nowhere"`},
		{args: []string{"dev", "--dir", dir}, env: []string{"OBJ_X=1"}, want: "OBJ_X"},
		{args: []string{"dev", "kill"}, want: "one argument: a node's name"},
		{args: []string{"admin", "info"}, want: "AWS_ACCESS_KEY_ID"},
		{args: []string{"admin", "info", "--dir", dir}, want: "no dev cluster is running"},
		{args: []string{"admin", "object", "bucketonly"}, want: `"bucketonly"`},
		{args: []string{"healthcheck", "--check", "mood"}, want: `"mood"`},
		{args: []string{"bench", "--op", "steal"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: `"steal"`},
		{args: []string{"bench", "--op", "put", "--size", "64X"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: `"64X"`},
		{args: []string{"rdma-bench", "--op", "steal"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: `"steal"`},
		{args: []string{"rdma-bench", "--op", "put", "--via", "http,tcp"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: `"tcp"`},
		{args: []string{"rdma-bench", "--op", "put", "--sizes", "1MiB,0"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: "sizes: invalid value 0"},
		{args: []string{"rdma-bench", "--op", "put", "--memory", "1MiB"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: "memory: 4 workers"},
		{args: []string{"rdma-bench", "--op", "put", "--adapter", "a b"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: "a b"},
		{args: []string{"rdma-bench", "--op", "put", "--dc-key", "0"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: "--dc-key"},
		{args: []string{"rdma-bench", "--op", "put", "--count", "5", "--duration", "5s"}, env: []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}, want: "one of them"},
	} {
		code, _, errs := run(t, c.env, c.args...)
		if code != exitUsage || !strings.Contains(errs, c.want) {
			t.Errorf("%q: status %d, said %q; want 2 and %q", c.args, code, errs, c.want)
		}
	}
}

func TestAdminCommandsReachTheClusterByFolderAndByEnvironment(t *testing.T) {
	url, dir := adminServer(t, nil)
	aws := []string{"AWS_ACCESS_KEY_ID=root", "AWS_SECRET_ACCESS_KEY=secret"}
	for _, c := range []struct {
		env  []string
		args []string
	}{{nil, []string{"--dir", dir}}, {aws, []string{"--endpoint", url}}, {aws, []string{"--endpoint", "http://127.0.0.1:1," + url}}} {
		code, out, errs := run(t, c.env, append([]string{"admin", "info", "--json"}, c.args...)...)
		var info admin.Info
		if err := json.Unmarshal([]byte(out), &info); code != 0 || err != nil || info.ClusterID != "c1" {
			t.Errorf("%q: status %d, %q %q", c.args, code, out, errs)
		}
	}
	if code, out, _ := run(t, nil, "admin", "info", "--dir", dir); code != 0 || !strings.Contains(out, "n1") {
		t.Errorf("table: %d %q", code, out)
	}
	if code, out, _ := run(t, nil, "admin", "object", "b/some/key", "--json", "--dir", dir); code != 0 || !strings.Contains(out, `"some/key"`) {
		t.Errorf("object: %d %q", code, out)
	}
	if code, out, _ := run(t, nil, "cluster", "token", "--dir", dir, "--ttl", "5m"); code != 0 || out != "objt1.5m0s\n" {
		t.Errorf("token: %d %q", code, out)
	}
	if code, _, errs := run(t, []string{"AWS_ACCESS_KEY_ID=x", "AWS_SECRET_ACCESS_KEY=y"}, "admin", "info", "--endpoint", url); code != exitFailed || !strings.Contains(errs, "not root") {
		t.Errorf("wrong credentials: %d %q", code, errs)
	}
	if code, _, errs := run(t, aws, "admin", "info", "--endpoint", "http://127.0.0.1:1"); code != exitFailed || !strings.Contains(errs, "refused") {
		t.Errorf("dead endpoint: %d %q", code, errs)
	}
}

func TestCredentialsAreFoundInADataFolder(t *testing.T) {
	url, _ := adminServer(t, nil)
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "credentials.json"), devcluster.Credentials{AccessKey: "root", SecretKey: "secret"})
	if code, _, errs := run(t, nil, "admin", "info", "--dir", dir, "--endpoint", url); code != 0 {
		t.Errorf("status %d: %s", code, errs)
	}
}

func TestAnAbsentObjectIsStatusThreeAndAnUnknownOneIsNot(t *testing.T) {
	for kind, want := range map[oerr.Kind]int{oerr.NoSuchKey: exitAbsent, oerr.NoSuchBucket: exitAbsent, oerr.Unavailable: exitFailed} {
		_, dir := adminServer(t, oerr.E("x", kind, nil))
		if code, _, errs := run(t, nil, "admin", "object", "b/k", "--dir", dir); code != want {
			t.Errorf("%s: status %d (%s), want %d", kind, code, errs, want)
		}
	}
}

func TestHealthIsAsked(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/-/live" {
			w.WriteHeader(http.StatusServiceUnavailable)
			w.Write([]byte(`{"status":"unavailable","reason":"no leader"}`))
			return
		}
		w.Write([]byte(`{"status":"ok"}`))
	}))
	defer s.Close()
	if code, out, errs := run(t, nil, "healthcheck", "--endpoint", s.URL+"/", "--check", "live"); code != 0 || !strings.Contains(out, "live") {
		t.Errorf("live: %d %q %q", code, out, errs)
	}
	if code, _, errs := run(t, nil, "healthcheck", "--endpoint", s.URL); code != exitFailed || !strings.Contains(errs, "ready check failed (status 503): no leader\n") {
		t.Errorf("ready: %d %q", code, errs)
	}
}

func TestErrorsNameNoCodeAndNoProgramTwice(t *testing.T) {
	_, dir := adminServer(t, oerr.Wrap("router.query", oerr.Errorf("admin.object", oerr.NoSuchKey, "no object k in bucket b")))
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"nonsense"}, `objstore: unknown command "nonsense" (objstore --help)`},
		{[]string{"admin", "nonsense"}, `objstore: unknown command "admin nonsense" (objstore admin --help)`},
		{[]string{"version", "x"}, `objstore: version takes no arguments: remove "x" (objstore version --help)`},
		{[]string{"healthcheck", "--endpoint", "127.0.0.1:1/b"}, `objstore: --endpoint: invalid address "127.0.0.1:1/b": it has a path`},
		{[]string{"admin", "object", "b/k", "--dir", dir}, ": no object k in bucket b"},
	} {
		_, _, errs := run(t, nil, c.args...)
		if !strings.Contains(errs, c.want) || strings.Contains(errs, "admin.") || strings.Count(errs, "\n") != 1 {
			t.Errorf("%v: %q, expected %q", c.args, errs, c.want)
		}
	}
}

func TestAdminFindsTheDevClusterOfThisFolder(t *testing.T) {
	_, dir := adminServer(t, nil)
	t.Chdir(t.TempDir())
	if err := os.Symlink(dir, devDir); err != nil {
		t.Fatal(err)
	}
	for _, environ := range [][]string{nil, {"AWS_ACCESS_KEY_ID=root", "AWS_SECRET_ACCESS_KEY=secret"}} {
		if code, _, errs := run(t, environ, "admin", "info"); code != exitOK {
			t.Errorf("%v: status %d: %s", environ, code, errs)
		}
	}
	if code, _, errs := run(t, []string{"AWS_ACCESS_KEY_ID=other", "AWS_SECRET_ACCESS_KEY=secret"}, "admin", "info", "--endpoint", "http://127.0.0.1:1"); code == exitOK || !strings.Contains(errs, "127.0.0.1:1") {
		t.Errorf("an endpoint was given: status %d: %s", code, errs)
	}
	a := access{port: adminPort}
	if r, err := a.resolve(env{environ: []string{"AWS_ACCESS_KEY_ID=other", "AWS_SECRET_ACCESS_KEY=secret"}}); err != nil || r.accessKey != "other" {
		t.Errorf("another credential became %+v, %v", r, err)
	}
}

func TestBenchPrintsJSONAndTellsFailuresByItsStatus(t *testing.T) {
	var objects atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "PUT" && strings.Count(r.URL.Path, "/") > 1 && objects.Add(1) == 1 {
			w.WriteHeader(503)
		}
	}))
	defer s.Close()
	aws := []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "AWS_ENDPOINT_URL=" + s.URL}
	code, out, errs := run(t, aws, "bench", "--op", "put", "--size", "4KiB", "--concurrency", "2", "--duration", "100ms", "--json") // one put of each at least
	var res map[string]any
	if err := json.Unmarshal([]byte(out), &res); err != nil || code != exitAbsent || res["errors"] != 1.0 || res["ops"].(float64) < 1 || !strings.Contains(errs, "503") {
		t.Errorf("status %d, %v, %q, %q", code, err, out, errs)
	}
	for _, name := range []string{"ops", "bytes", "errors", "ops_per_s", "mib_per_s", "p50_ms", "p99_ms"} {
		if _, ok := res[name]; !ok {
			t.Errorf("no %q in %s", name, out)
		}
	}
	if code, out, _ := run(t, aws, "bench", "--op", "put", "--concurrency", "1", "--duration", "20ms", "--size", "0"); code != 0 || !strings.Contains(out, "ops/s") {
		t.Errorf("status %d, %q", code, out)
	}
}

func TestVersionAndConfigSpeakJSON(t *testing.T) {
	code, out, _ := run(t, nil, "version", "--json")
	var v versionInfo
	if err := json.Unmarshal([]byte(out), &v); code != 0 || err != nil || v.Version == "" || v.Arch == "" {
		t.Errorf("version: %d %q", code, out)
	}
	if code, out, _ = run(t, nil, "version"); code != 0 || !strings.HasPrefix(out, "objstore ") {
		t.Errorf("version: %d %q", code, out)
	}
	code, out, _ = run(t, []string{"OBJ_SHARD_TLS=off"}, "config", "--json")
	var rows []config.Row
	if err := json.Unmarshal([]byte(out), &rows); code != 0 || err != nil {
		t.Fatalf("config: %d %v", code, err)
	}
	for _, r := range rows {
		if r.Name == "OBJ_SHARD_TLS" && (r.Value != "off" || r.Default != "on") {
			t.Errorf("row %+v", r)
		}
	}
	if code, out, _ = run(t, []string{"OBJ_SHARD_TLS=off"}, "config"); code != 0 || !strings.Contains(out, "off *") {
		t.Errorf("config: %d %q", code, out)
	}
}

func TestADevFolderRemembersWhatItWasMadeWith(t *testing.T) {
	dir := t.TempDir()
	o := &devOptions{dir: dir}
	c, err := o.config(env{})
	if err != nil || c.Nodes != 4 || c.Drives != 1 || c.Host != "127.0.0.1" || c.BasePort != 9000 {
		t.Fatalf("%+v, %v", c, err)
	}
	writeFile(t, filepath.Join(dir, "layout.json"), map[string]any{"nodes": 6, "drives": 2, "host": "127.0.0.2", "base_port": 9500})
	if c, err = o.config(env{}); err != nil || c.Nodes != 6 || c.Drives != 2 || c.Host != "127.0.0.2" || c.BasePort != 9500 {
		t.Errorf("%+v, %v", c, err)
	}
	o.nodes = 4
	if _, err = o.config(env{}); err == nil || !strings.Contains(err.Error(), "6 nodes") {
		t.Errorf("four of six: %v", err)
	}
}

func TestTheGreetingCanBePasted(t *testing.T) {
	for nodes, kill := range map[int]string{1: "n1", 4: "n2"} {
		s := &devcluster.State{AccessKey: "AK", SecretKey: strings.Repeat("SK", 20), Region: "us-east-1"}
		for i := range nodes {
			s.Nodes = append(s.Nodes, devcluster.NodeState{Name: fmt.Sprintf("n%d", i+1), S3: fmt.Sprintf("http://127.0.0.1:%d", 9000+10*i)})
		}
		var out bytes.Buffer
		greet(env{out: &out}, "dev-data", s, false)
		for _, line := range []string{"export AWS_ACCESS_KEY_ID=AK", "export AWS_SECRET_ACCESS_KEY=SK", "export AWS_ENDPOINT_URL=http://127.0.0.1:9000",
			"dev kill " + kill + " --dir dev-data", "dev start " + kill + " --dir dev-data"} {
			if !strings.Contains(out.String(), line) {
				t.Errorf("%d nodes: no %q in %s", nodes, line, out.String())
			}
		}
		if strings.Contains(out.String(), "%!") {
			t.Errorf("broken format: %s", out.String())
		}
	}
}

func TestATaskOnADriveThatFailedIsStatusOne(t *testing.T) {
	_, dir := adminServer(t, nil)
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"lift", "3"}, exitOK, "fenced"},
		{[]string{"lift", "9"}, exitFailed, "drive 9: lift failed: it broke"},
		{[]string{"status", "9"}, exitOK, "failed: it broke"},
		{[]string{"replace", "3"}, exitUsage, "--path is required"},
		{[]string{"replace", "3", "--path", "/mnt/x"}, exitOK, "replace"},
		{[]string{"check", "x"}, exitUsage, "use a drive number"},
		{[]string{"check", "0"}, exitUsage, "use a drive number"},
		{[]string{"check"}, exitUsage, "exactly one argument"},
		{[]string{"eject", "3"}, exitUsage, "unknown command"},
	} {
		code, out, errs := run(t, nil, append(append([]string{"admin", "drive"}, c.args...), "--dir", dir)...)
		if len(c.args) > 0 && c.args[0] == "eject" {
			code, out, errs = run(t, nil, "admin", "drive", "eject")
		}
		if code != c.code || !strings.Contains(out+errs, c.want) {
			t.Errorf("%v: status %d, %q, expected %d and %q", c.args, code, out+errs, c.code, c.want)
		}
	}
}

func TestSpeedtestNetSaysWhatCarriedEachPair(t *testing.T) {
	_, dir := adminServer(t, nil)
	code, out, errs := run(t, nil, "admin", "speedtest", "net", "--json", "--size", "1MiB", "--duration", "1s", "--dir", dir)
	var rep admin.SpeedReport
	if err := json.Unmarshal([]byte(out), &rep); err != nil || code != exitOK || len(rep.Results) != 4 {
		t.Fatalf("status %d, %v: read %s%s, expected two nodes, both ways, writes and reads", code, err, out, errs)
	}
	for _, r := range rep.Results {
		if r.Size != 1<<20 || r.Duration != time.Second || r.Carried["tcp"] == 0 {
			t.Errorf("read %+v, expected what was asked for, by tcp", r)
		}
	}
	if code, out, errs := run(t, nil, "admin", "speedtest", "net", "--transport", "rdma", "--dir", dir); code != exitNotAsAsked || !strings.Contains(errs, "rdma") {
		t.Errorf("status %d: %s%s, expected %d: tcp carried what was to go by rdma", code, out, errs, exitNotAsAsked)
	}
	for _, bad := range [][]string{{"--transport", "carrier-pigeon"}, {"--size", "many"}, {"surplus"}} {
		if code, _, errs := run(t, nil, append([]string{"admin", "speedtest", "net", "--dir", dir}, bad...)...); code != exitUsage {
			t.Errorf("%v: status %d: %s, expected %d", bad, code, errs, exitUsage)
		}
	}
}

func TestRDMAThatCannotBeIsRefusedAtStartAndNothingIsWritten(t *testing.T) {
	if _, err := os.Stat("/sys/class/infiniband_verbs"); err == nil {
		t.Skip("this host has an RDMA device")
	}
	dir := t.TempDir()
	args := append(serverCommand(t), dir)
	code, _, errs := run(t, []string{"OBJ_RDMA_INTERNODE=on"}, args...)
	if code != 2 || !strings.Contains(errs, "OBJ_RDMA_INTERNODE=on") || (!strings.Contains(errs, "load the module") && !strings.Contains(errs, "install") && !strings.Contains(errs, "nordma")) {
		t.Errorf("status %d: %s: expected 2 and what to do", code, errs)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the data folder has %v, %v", left, err)
	}
}

// A drive that is not mounted leaves an empty folder: no cluster begins there when one is expected.
func TestAnEmptyFolderIsNoExistingOne(t *testing.T) {
	dir := t.TempDir()
	args := append(serverCommand(t), "--existing")
	code, _, errs := run(t, nil, append(args, dir)...)
	if left, err := os.ReadDir(dir); code != 2 || !strings.Contains(errs, dir+" is empty") || err != nil || len(left) > 1 {
		t.Errorf("status %d: %s; the folder has %v, %v", code, errs, left, err)
	}
}

// serverCommand returns the server command with a reserved address for each listener.
func serverCommand(t *testing.T) []string {
	t.Helper()
	args := []string{"server"}
	for _, flag := range []string{"--s3", "--admin", "--internode", "--gossip"} {
		args = append(args, flag, testport.Reserve(t))
	}
	return args
}
