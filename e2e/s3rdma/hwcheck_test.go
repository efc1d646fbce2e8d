package s3rdma

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/e2e/internal/diagnosed"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

const (
	checkFaults = "faults-check"
	checkPort   = "mlx5_0@" + clientAddr
	checkIBPort = "mlx5_0@/lid=50/pkeys=0xffff+0x8012"
)

// rdmaCheck is one run of objstore admin diagnose --rdma-check.
type rdmaCheck struct {
	t       *testing.T
	cmd     *exec.Cmd
	archive string
	out     bytes.Buffer
	files   diagnosed.Files
	rows    map[string]checkRow // by "NAME/TRANSPORT", or "NAME/PORT/TRANSPORT" for probes
}

type checkRow struct{ Name, Port, Transport, Verdict, Saw string }

// newCheck prepares the command against a node, on a host with the given devices and faults.
func (c *cluster) newCheck(t *testing.T, node int, devices string, faults []string, args ...string) *rdmaCheck {
	t.Helper()
	must.Succeed(t, double.SetFaultsOf(c.fabric, checkFaults, faults...))
	r := &rdmaCheck{t: t, archive: filepath.Join(t.TempDir(), "archive.tar.gz")}
	r.cmd = exec.CommandContext(t.Context(), c.bin, append([]string{"admin", "diagnose", r.archive, "--endpoint", c.nodes[node].admin(),
		"--no-speedtest", "--rdma-check", "--check-gets", "40", "--check-size", "4MiB"}, args...)...)
	r.cmd.Env = append(double.Env(testcluster.Environ(), double.Lib(), c.fabric, devices), double.EnvFaults+"="+checkFaults,
		"AWS_ACCESS_KEY_ID="+c.accessKey, "AWS_SECRET_ACCESS_KEY="+c.secretKey)
	r.cmd.Stdout = &r.out
	return r
}

// run runs the command, and expects an exit status.
func (r *rdmaCheck) run(status int) *rdmaCheck {
	r.t.Helper()
	r.cmd.Stderr = &r.out
	err := r.cmd.Run()
	r.t.Logf("%s", &r.out)
	if r.cmd.ProcessState.ExitCode() != status {
		r.t.Fatalf("%v, expected the exit status %d", err, status)
	}
	r.files = diagnosed.Unpack(r.t, r.archive)
	var report struct{ Rows []checkRow }
	must.Succeed(r.t, json.Unmarshal([]byte(r.files["this-machine/rdma-check.json"]), &report))
	r.rows = map[string]checkRow{}
	for _, row := range report.Rows {
		if row.Name == "probe" {
			row.Name += "/" + row.Port
		}
		r.rows[strings.TrimSuffix(row.Name+"/"+row.Transport, "/")] = row
	}
	return r
}

// expect checks the verdict of rows, and that what they saw matches a pattern.
func (r *rdmaCheck) expect(verdict, saw string, names ...string) {
	r.t.Helper()
	for _, name := range names {
		if row := r.rows[name]; row.Verdict != verdict || !regexp.MustCompile(saw).MatchString(row.Saw) {
			r.t.Errorf("%s: %+v, expected %s and %q", name, row, verdict, saw)
		}
	}
}

func (r *rdmaCheck) with(verdict string) (names []string) {
	for name, row := range r.rows {
		if row.Verdict == verdict {
			names = append(names, name)
		}
	}
	return names
}

func onBoth(names ...string) (rows []string) {
	for _, name := range names {
		rows = append(rows, name+"/DC", name+"/RC")
	}
	return rows
}

// expectNoTrace checks that the cluster has no bucket, no fault and no penalty.
func (c *cluster) expectNoTrace(t *testing.T) {
	t.Helper()
	_, list, err := c.client(0, nil).Do(t.Context(), "GET", "", "", nil, nil)
	if err != nil || bytes.Contains(list, []byte("<Name>")) {
		t.Errorf("the buckets: %s, %v", list, err)
	}
	api, err := admin.NewClient([]string{c.nodes[0].admin()}, c.accessKey, c.secretKey, "us-east-1")
	c.check(err)
	c.poll("HEALTHY", func() error {
		info, err := api.Info(t.Context())
		if err == nil && !strings.EqualFold(string(info.Health.Status), "healthy") {
			return errorf("%s", info.Health.Summary)
		}
		return err
	})
	for i, n := range c.nodes {
		if broken := c.metric(i, "objstore_s3_rdma_port_broken_paths"); broken > 0 {
			t.Errorf("%s reports %v broken paths", n.Name, broken)
		}
		if regexp.MustCompile(`reason="penalty".* [1-9]`).MatchString(c.metricsText(i)) {
			t.Errorf("%s has penalized the check's key", n.Name)
		}
	}
}

// The runs share a cluster. No node refuses more than two bad keys, so none penalizes the client.
func TestTheRDMACheckPassesAndEachRowCanFail(t *testing.T) {
	c := startEach(t, 4, func(i int) []string {
		// The limit makes a large GET last long enough for its key to be revoked on a busy machine.
		ports := fmt.Sprintf("mlx5_0@10.77.0.%d/limit=500,mlx5_1@10.77.0.%d/limit=500,mlx5_2@/lid=%[2]d/limit=500/firmware", i+1, i+101)
		return []string{double.EnvDevices + "=" + ports, "OBJ_S3_RDMA_TRAFFIC_CLASS=106", "OBJ_S3_RDMA_INFINIBAND=trusted"}
	})
	c.poll("a writable cluster", func() error {
		cl := c.client(0, nil)
		if err := cl.CreateBucket(t.Context(), "first"); err != nil {
			return err
		}
		_, _, err := cl.Do(t.Context(), "DELETE", "first", "", nil, nil)
		return err
	})
	var passed, failed []string
	breaks := func(name string, node int, devices string, nodeFaults, ownFaults, args []string, expect func(*rdmaCheck)) {
		t.Run(name, func(t *testing.T) {
			c.faults(nodeFaults...)
			defer c.faults()
			r := c.newCheck(t, node, devices, ownFaults, args...).run(5)
			expect(r)
			failed = append(failed, r.with("FAIL")...)
		})
	}

	t.Run("a GPU host passes", func(t *testing.T) {
		devices := checkPort + ",mlx5_9@/down"
		for i := 1; i <= 8; i++ {
			devices += fmt.Sprintf(",mlx5_%d@/lid=%d/fabric=1", i, 100+i) // four LIDs are also the nodes'
		}
		r := c.newCheck(t, 0, devices, []string{"samekey any 0 -1"}).run(0)
		passed = r.with("PASS")
		r.expect("SKIP", "does not reach the node", "probe/mlx5_1:1/DC", "probe/mlx5_8:1/RC")
		r.expect("SKIP", "port is", "probe/mlx5_9:1")
		r.expect("PASS", "class is 106", "probe/mlx5_0:1/DC")
		r.expect("PASS", "the same key", "stale key/DC")
		r.expect("PASS", "", "revoked key/DC", "firmware: wrong DC key/DC", "firmware: wrong PSN/RC")
		r.expect("PASS", "", onBoth("PUT and GET", "relaxed ordering", "strict ordering", "empty WRITE", "smaller MTU", "closed target",
			"firmware: wrong RoCE version", "firmware: no access right", "firmware: WRITE with unequal MTUs")...)
		r.expect("INFO", `\d`, "direct placement/DC", "node's give-up time/DC", "node's give-up time/RC", "registration")
		r.expect("SKIP", "RDMA between nodes is off", "shards")
		r.files.Expect(t, "summary.txt", `RDMA CHECK.*\n +\d+ passed, 0 failed, 0 could not run`)
		r.files.Expect(t, "this-machine/rdma-check.txt", "EMULATED RDMA", "expected: ", "saw: ")
		for name, text := range r.files {
			if strings.Contains(text, c.secretKey) || strings.Contains(text, c.accessKey) {
				t.Errorf("%s has a key", name)
			}
		}
		c.expectNoTrace(t)
	})
	t.Run("InfiniBand passes with the firmware's timeout", func(t *testing.T) {
		r := c.newCheck(t, 1, checkIBPort, nil, "--transport", "dc").run(0)
		passed = append(passed, r.with("PASS")...)
		r.expect("PASS", "", "revoked key/DC", "closed target/DC", "firmware: wrong P_Key/DC")
		r.expect("INFO", `^[\d.]+s;`, "node's give-up time/DC")
	})
	lax := []string{"stalekey any 0 -1", "anymtu any 0 -1", "mask any 0 -1"}
	laxLoopback := []string{"stalekey loopback 0 -1", "anymtu loopback 0 -1", "mask loopback 0 -1"}
	breaks("keys and MTUs are not checked", 2, checkPort, lax, laxLoopback, nil, func(r *rdmaCheck) {
		r.expect("FAIL", "changed after the revocation", "revoked key/DC")
		r.expect("FAIL", "^success", append(onBoth("smaller MTU", "closed target"), "stale key/DC")...)
		r.expect("PASS", "", onBoth("PUT and GET", "relaxed ordering", "empty WRITE")...)
	})
	breaks("an adapter without DC accepts a revoked key", 2, checkIBPort+"/nodc", lax, laxLoopback, nil, func(r *rdmaCheck) {
		r.expect("SKIP", "no DC", "probe/mlx5_0:1/DC")
		r.expect("FAIL", "changed after the revocation", "revoked key/RC")
		r.expect("FAIL", "^success", "stale key/RC", "firmware: wrong P_Key/RC")
		r.expect("PASS", "", "PUT and GET/RC")
	})
	unordered := []string{"late write 0 -1", "unordered any 0 -1", "mask any 13 -1"} // the last saves a timeout
	breaks("writes are not ordered", 2, checkIBPort, unordered, laxLoopback, []string{"--check-size", "256KiB"}, func(r *rdmaCheck) {
		r.expect("FAIL", "before their bytes were in memory", onBoth("relaxed ordering", "strict ordering")...)
		r.expect("FAIL", "bytes are wrong", onBoth("PUT and GET")...)
		r.expect("UNKNOWN", "a GET without the fault failed", "closed target/RC")
	})
	breaks("an empty WRITE needs a key", 3, checkPort, []string{"checkempty write 0 -1"}, []string{"error loopback 12 -1"}, nil, func(r *rdmaCheck) {
		r.expect("FAIL", "after", onBoth("empty WRITE")...)
		r.expect("UNKNOWN", "cannot send to itself", onBoth("firmware: wrong target")...)
	})
	breaks("the named port is silent", 0, checkPort, nil, []string{"blackhole any 0 -1"}, []string{"--adapter", "mlx5_0"}, func(r *rdmaCheck) {
		r.expect("FAIL", "no_answer", onBoth("probe/mlx5_0:1")...)
	})
	breaks("unequal MTUs are not hidden by RC", 1, checkPort+"/1024", nil, nil, []string{"--check-size", "256KiB"}, func(r *rdmaCheck) {
		r.expect("FAIL", "(?i)mtu", "PUT and GET/DC")
		r.expect("PASS", "", "PUT and GET/RC")
	})
	for _, name := range passed {
		if !slices.Contains(failed, name) {
			t.Errorf("no fault made the row %q fail", name)
		}
	}

	t.Run("a host that cannot be checked never passes", func(t *testing.T) {
		c.newCheck(t, 0, checkPort, []string{"nopin any 12 -1"}).run(6).expect("UNKNOWN", "cannot allocate memory", "probe/mlx5_0:1/DC")
		c.newCheck(t, 0, checkPort, []string{"gone any 0 -1"}).run(6).expect("UNKNOWN", "", "ports")
	})
	t.Run("Ctrl-C removes the bucket", func(t *testing.T) {
		r := c.newCheck(t, 0, checkPort, nil, "--check-gets", "1000000000")
		progress, err := r.cmd.StderrPipe()
		c.check(err)
		c.check(r.cmd.Start())
		for lines := bufio.NewScanner(progress); lines.Scan(); {
			if strings.Contains(lines.Text(), "relaxed ordering") {
				c.check(r.cmd.Process.Signal(os.Interrupt))
			}
		}
		err = r.cmd.Wait()
		if _, missing := os.Stat(r.archive); r.cmd.ProcessState.ExitCode() != 1 || missing == nil || r.out.Len() > 0 {
			t.Errorf("%v, the archive: %v, expected the exit status 1 and no report: %s", err, missing, &r.out)
		}
		c.expectNoTrace(t)
	})
}
