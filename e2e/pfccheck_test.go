package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testclient"
	"objstore/internal/test/testwait"
)

// pfcReport is what the tests read of pfc-check's JSON.
type pfcReport struct {
	Verdict string   `json:"verdict"`
	Exit    int      `json:"exit_status"`
	Hosts   []string `json:"hosts"`
	Results []struct{ Check, Layer, Host, Verdict, Read string }
}

// pfcCheck runs pfc-check cluster through the nodes. Its status says what it found, on whatever machine this is.
func (c *cluster) pfcCheck(args ...string) pfcReport {
	c.t.Helper()
	out, err := c.try(append([]string{"pfc-check", "cluster", "--lldp", "0", "--json", "--dir", c.dir}, args...)...)
	var exit *exec.ExitError
	var r pfcReport
	if jerr := json.Unmarshal(out, &r); jerr != nil {
		c.t.Fatalf("%v, %v: %s", err, jerr, out)
	}
	if status := 0; err != nil && (!errors.As(err, &exit) || exit.ExitCode() != r.Exit) || err == nil && r.Exit != status {
		c.t.Errorf("ended with %v, and its report says %d", err, r.Exit)
	}
	return r
}

// says returns the verdict of a check of a host, and what was read.
func (r pfcReport) says(check, host string) (verdict, read string) {
	for _, x := range r.Results {
		if x.Check == check && x.Host == host {
			return x.Verdict, x.Read
		}
	}
	return "", ""
}

// TestPFCCheckAsksEveryNodeThroughOne: no agent runs, and the admin port of one node is enough, also for a node that is dead.
func TestPFCCheckAsksEveryNodeThroughOne(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	r := c.pfcCheck()
	if v, read := r.says("cluster.reached", "all"); v != "PASS" || !strings.HasPrefix(read, "4 hosts") || len(r.Hosts) != 4 {
		t.Errorf("of %v: %s, %s", r.Hosts, v, read)
	}
	for _, n := range c.Nodes {
		if v, read := r.says("limit.memlock", n.Name); v == "" || v == "UNKNOWN" {
			t.Errorf("%s: its own limits are %q: %s", n.Name, v, read)
		}
	}
	if r := c.pfcCheck("n3"); len(r.Hosts) != 1 || r.Hosts[0] != "n3" {
		t.Errorf("one node by name: %v", r.Hosts)
	}
	c.kill("n2")
	r = c.pfcCheck("--timeout", "30s")
	if v, read := r.says("cluster.reached", "n2"); v != "UNKNOWN" {
		t.Errorf("a dead node is %q: %s", v, read)
	}
	if v, _ := r.says("device.present", "n3"); v == "" {
		t.Errorf("with a dead node another one was not judged: %+v", r)
	}
	testwait.Await(t, "the fabric's counters to be read", func() error {
		text, err := testclient.Fetch(&http.Client{Timeout: 20 * time.Second}, c.node("n1").Admin+"/metrics")
		if err != nil {
			return err
		}
		if !strings.Contains(text, "\nobjstore_pfc_sampled_seconds ") {
			return fmt.Errorf("no objstore_pfc_sampled_seconds among %d bytes of metrics", len(text))
		}
		return nil
	})
}
