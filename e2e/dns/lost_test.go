package dns

import (
	"strings"
	"testing"

	"objstore/internal/test/testcluster"
)

// A node whose name cannot be looked up may be running. Giving it up could split the cluster.
func TestAFailedLookupIsNoProofThatANodeHasStopped(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := newCluster(t, 2, repeatedQueries)
	c.form()
	survivor, other := c.nodes[0], c.nodes[1]
	c.stop(survivor)
	c.giveHostsFile(survivor, survivor)
	wantRecovery := func(text string, flags ...string) {
		t.Helper()
		out, err := survivor.Run(t.Context(), append([]string{"recover", survivor.Dirs[0]}, flags...)...)
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("want %q, got %v: %s", text, err, out)
		}
	}
	const unknown = "cannot check that node n2 has stopped: DNS lookup of n2.test failed"
	c.dns.set(failing, failing)
	c.wantRefusal(survivor, unknown, "--forsake", "2")
	wantRecovery(unknown, "--lost", "n2")
	wantRecovery("node n2 was not asked: DNS lookup of n2.test failed")

	c.dns.set(silent, answering)
	c.wantRefusal(survivor, "still answers at n2.test:9002", "--forsake", "2")

	// The lost machine's name may have been deleted.
	c.stop(other)
	c.dns.set(denying, denying)
	wantRecovery("the plan was not confirmed", "--lost", "n2")
	c.start(survivor, "--forsake", "2")
}
