package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"objstore/internal/fabric"
)

// deaf is a kernel without network drivers.
type deaf struct{}

func (deaf) DCB(context.Context, string, uint8) ([]byte, error) { return nil, syscall.EOPNOTSUPP }
func (deaf) Driver(string) (fabric.DriverInfo, error)           { return fabric.DriverInfo{}, syscall.EOPNOTSUPP }
func (deaf) Stats(string) (map[string]uint64, error)            { return nil, syscall.EOPNOTSUPP }
func (deaf) Pause(string) (fabric.Pause, error)                 { return fabric.Pause{}, syscall.EOPNOTSUPP }
func (deaf) StormTimeout(string) (uint16, error)                { return 0, syscall.EOPNOTSUPP }
func (deaf) PrivFlags(string) (map[string]bool, error)          { return nil, syscall.EOPNOTSUPP }

// testSystem is a machine with a Soft-RoCE device, or without any.
func testSystem(device bool) func() (fabric.System, fabric.Load) {
	files := map[string]string{"etc/ld.so.cache": "libibverbs.so.1\x00", "proc/self/limits": "Max locked memory unlimited unlimited bytes\nMax open files 1048576 1048576 files\n",
		"proc/self/status": "CapEff:\t0\n", "sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages": "512\n"}
	if device {
		for name, text := range map[string]string{"parent": "eth0", "ports/1/state": "4: ACTIVE", "ports/1/phys_state": "5: LinkUp", "ports/1/link_layer": "Ethernet",
			"ports/1/rate": "2.5 Gb/sec", "ports/1/gids/1": "0000:0000:0000:0000:0000:ffff:0a4d:0001", "ports/1/gid_attrs/types/1": "RoCE v2",
			"ports/1/gid_attrs/ndevs/1": "eth0", "ports/1/hw_counters/send_err": "0"} {
			files["sys/class/infiniband/rxe0/"+name] = text + "\n"
		}
		files["sys/class/net/eth0/mtu"], files["sys/class/net/eth0/operstate"] = "4500\n", "up\n"
	}
	tree := fstest.MapFS{}
	for name, text := range files {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return func() (fabric.System, fabric.Load) {
		return fabric.System{Root: fabric.NewRoot(tree), Kernel: deaf{}, Now: time.Now, Name: "host1"}, nil
	}
}

// run executes a command line.
func run(t *testing.T, ctx context.Context, device bool, args ...string) (status int, out, errs string) {
	t.Helper()
	var o, e bytes.Buffer
	var environ []string
	for len(args) > 0 && strings.HasPrefix(args[0], "OBJ_") {
		environ, args = append(environ, args[0]), args[1:]
	}
	c := New(Env{Out: &o, Err: &e, Environ: environ, System: testSystem(device)})
	c.SetArgs(args)
	c.SetOut(&o)
	c.SetErr(&e)
	err := c.ExecuteContext(ctx)
	var s *Status
	switch {
	case err == nil:
		return 0, o.String(), e.String()
	case !errors.As(err, &s):
		t.Fatalf("%q: %v is no Status", args, err)
	}
	return s.Code, o.String(), e.String() + err.Error()
}

func TestTheExitStatusIsThatOfTheWorstFinding(t *testing.T) {
	for _, c := range []struct {
		device bool
		args   string
		status int
		want   string
	}{
		{false, "host --lldp 0", 2, "no RDMA device"},
		{true, "host --lldp 0", 4, "UNKNOWN"},
		{true, "host --lldp 0 --accept qos.dcb,qos.ecn,qos.pause,counters.storm", 1, "4 accepted"},
		{true, "host --lldp 0 --accept qos.dcb,qos.ecn,qos.pause,counters.storm,device.driver", 0, "PASS"},
		{true, "host --priority 8", StatusUsage, "--priority: invalid value 8"},
		{false, "host --accept device.present@host1", 0, "accepted FAIL"},
		{false, "host --accept device.present@hots1", 2, "did you mean device.present@host1?"},
		{true, "host --accept qos.puase@host1/eth0", StatusUsage, "did you mean qos.pause?"},
		{true, "OBJ_RDMA_DEVICES=mlx5_7 host", 2, "mlx5_7, as named"},
		{true, "OBJ_S3_RDMA_TRAFFIC_CLASS=300 host", StatusUsage, "OBJ_S3_RDMA_TRAFFIC_CLASS"},
		{true, "OBJ_UNRELATED=1 host", 4, "UNKNOWN"},
		{true, "host --accept nothing", StatusUsage, `no check is called "nothing"`},
		{true, "host --lldp 0 --devices rxe0:1@10.77.0.1", 4, "UNKNOWN"},
		{true, "host --lldp 0 --devices rxe1", 2, "rxe1, as named"},
		{true, "host --devices @10.0.0.1", StatusUsage, "--devices"},
		{true, "host --devices rxe0@eth0", StatusUsage, "--devices"},
		{true, "host extra", StatusUsage, "takes no arguments"},
		{true, "host --no-such-flag", StatusUsage, "unknown flag"},
		{true, "explain qos.dcbx", 0, "mlnx_qos -i {dev} -d os"},
		{true, "explain", 0, "watch.drift"},
		{true, "explain nothing", StatusUsage, "no check is called"},
		{true, "watch --interval 1ms", StatusUsage, "at least 1s"},
		{true, "cluster", StatusUsage, "no hosts given"},
		{true, "cluster a", StatusUsage, "--key-file is missing"},
		{true, "cluster a a --key-file x", StatusUsage, "named twice"},
		{true, "cluster a --key-file /no/such/file", StatusUsage, "no such file"},
		{true, "agent", StatusUsage, "--new-key"},
		{true, "agent --new-key x --key-file x", StatusUsage, "without --key-file"},
		{true, "watch --state /tmp", StatusUsage, "unknown flag"},
		{true, "watch --pool 1", StatusUsage, "unknown flag"},
		{true, "watch --interval 1s --count 1 --devices rxe7", 2, "rxe7, as named"},
		{true, "host --lldp 0 --pool 9223372036854775807", StatusUsage, "--pool: invalid value 9223372036854775807"},
		{true, "host --lldp 2562047h", StatusUsage, "at most 5m0s"},
		{true, "cluster 127.0.0.1:1 --key-file x --active --duration 0s", StatusUsage, "phase of 0s"},
		{true, "cluster 127.0.0.1:1 --key-file x --active --duration 6m", StatusUsage, "phase of 6m0s"},
		{true, "cluster 127.0.0.1:1 --key-file x --active --chunk 5000", StatusUsage, "chunk of 5000"},
		{true, "cluster 127.0.0.1:1 --key-file x --chunk 4096", StatusUsage, "give --active too"},
		{true, "cluster 127.0.0.1:1 --key-file x --timeout 2562047h", StatusUsage, "--timeout"},
		{true, "host --lldp 0 --prometheus /no/such/file", StatusError, "create the folder first"},
	} {
		status, out, errs := run(t, t.Context(), c.device, strings.Fields(c.args)...)
		if status != c.status || !strings.Contains(out+errs, c.want) {
			t.Errorf("%s: status %d, expected %d with %q:\n%s%s", c.args, status, c.status, c.want, out, errs)
		}
	}
}

func TestTheAddressOfADeviceIsKept(t *testing.T) {
	j := judging{dscp: -1, pool: 1, devices: []string{"mlx5_0", "mlx5_1:1@10.0.0.1"}}
	if o, err := j.options(); err != nil || !slices.Equal(o.Devices, []string{"mlx5_0", "mlx5_1:1@10.0.0.1"}) {
		t.Errorf("%q, %v", o.Devices, err)
	}
}

func TestAResultIsPrintedKeptAndExported(t *testing.T) {
	dir := t.TempDir()
	textfile := filepath.Join(dir, "pfc.prom")
	status, out, errs := run(t, t.Context(), true, "host", "--lldp", "0", "--json", "--state", dir, "--prometheus", textfile)
	if status != 4 {
		t.Fatalf("status %d: %s", status, errs)
	}
	r, err := fabric.ParseReport([]byte(out))
	if err != nil || r.Verdict != fabric.Unknown {
		t.Fatalf("%v: %s", err, out)
	}
	kept, err := os.ReadFile(filepath.Join(dir, "pfc-check.json"))
	if err != nil || string(kept) != out {
		t.Errorf("what was kept differs from what was printed: %v", err)
	}
	text, err := os.ReadFile(textfile)
	if err != nil || !strings.Contains(string(text), "objstore_pfc_check_status 4\n") {
		t.Errorf("%v: %s", err, text)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "*")); err != nil || len(left) != 2 {
		t.Errorf("files %q, %v", left, err)
	}
	if status, _, errs = run(t, t.Context(), true, "host", "--lldp", "0", "--state", filepath.Join(dir, "no", "such")); status != StatusError {
		t.Errorf("a folder that is not there: %d, %s", status, errs)
	}
}

func TestWatchPrintsOneObjectForEachSample(t *testing.T) {
	status, out, errs := run(t, t.Context(), true, "watch", "--interval", "1s", "--count", "2", "--json")
	if status != 4 {
		t.Fatalf("status %d: %s", status, errs)
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	for _, line := range lines {
		var r fabric.Report
		if err := json.Unmarshal([]byte(line), &r); err != nil || r.Mode != "watch" {
			t.Errorf("%v: %s", err, line)
		}
	}
	if len(lines) != 2 {
		t.Errorf("%d lines", len(lines))
	}
	if status, _, _ := run(t, t.Context(), false, "watch", "--interval", "1s", "--count", "1"); status != 2 {
		t.Errorf("without a device: status %d", status)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if status, _, errs := run(t, ended, true, "watch"); status != StatusError || !strings.Contains(errs, "before the first sample") {
		t.Errorf("stopped at once: %d, %s", status, errs)
	}
}

func TestClusterAsksAgentsAndSaysWhoDidNotAnswer(t *testing.T) {
	dir := t.TempDir()
	key := filepath.Join(dir, "key")
	if status, _, errs := run(t, t.Context(), true, "agent", "--new-key", key); status != 0 {
		t.Fatal(errs)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var o bytes.Buffer
	started := &lineWriter{to: &o, line: make(chan string, 1)}
	c := New(Env{Out: started, Err: started, System: testSystem(true)})
	c.SetArgs([]string{"agent", "--listen", "127.0.0.1:0", "--key-file", key})
	done := make(chan error, 1)
	go func() { done <- c.ExecuteContext(ctx) }()
	address := strings.TrimSpace(strings.TrimPrefix(<-started.line, "agent: listening on "))
	const gone = "127.0.0.1:1" // a port that nobody is given
	status, out, errs := run(t, t.Context(), true, "cluster", "--lldp", "0", "--timeout", "60s", "--key-file", key, address, gone)
	if status != 4 || !strings.Contains(out, "cluster.reached  "+gone) {
		t.Errorf("status %d\n%s%s", status, out, errs)
	}
	cancel()
	if err := <-done; err != nil {
		t.Errorf("agent: %v", err)
	}
}

// lineWriter hands the first line to who waits for it.
type lineWriter struct {
	to   *bytes.Buffer
	line chan string
}

func (w *lineWriter) Write(b []byte) (int, error) {
	select {
	case w.line <- string(b):
	default:
	}
	return fmt.Fprintf(w.to, "%s", b)
}

// TestFlagsAreRefusedBeforeAnybodyIsAsked: with a way to nodes that must not be taken.
func TestFlagsAreRefusedBeforeAnybodyIsAsked(t *testing.T) {
	for _, args := range []string{"--active --duration 6m", "--active --chunk 3", "--chunk 4096", "--active --state /no/such"} {
		asked := false
		c := New(Env{Out: io.Discard, Err: io.Discard, System: testSystem(true), Nodes: func(context.Context, string, string) ([]string, fabric.Dialer, error) {
			asked = true
			return nil, nil, errors.New("asked")
		}})
		c.SetArgs(append([]string{"cluster", "--dir", "x"}, strings.Fields(args)...))
		if err := c.ExecuteContext(t.Context()); err == nil || asked {
			t.Errorf("%s: %v, asked %t", args, err, asked)
		}
	}
}

func TestMessagesNameNoCode(t *testing.T) {
	_, _, errs := run(t, t.Context(), true, "cluster", "a", "--key-file", "/no/such/file")
	if strings.Contains(errs, "fabric.") || !strings.Contains(errs, "no such file") {
		t.Errorf("%s", errs)
	}
}
