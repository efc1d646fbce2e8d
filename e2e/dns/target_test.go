package dns

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

func TestATargetsCheckNamesSilentNameServers(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer receiver.Close()
	c := newCluster(t, 1, defaultTimeouts)
	c.dns.publish("hook.test", "127.0.0.1")
	n := c.nodes[0]
	c.giveHostsFile(n, n)
	c.form()
	add := func() error {
		_, err := n.Run(t.Context(), "admin", "target", "add", "hook", "--dir", n.Dirs[0],
			"--webhook", strings.Replace(receiver.URL, "127.0.0.1", "hook.test", 1))
		return err
	}
	c.dns.set(silent, silent)
	if err := add(); err == nil || !strings.Contains(err.Error(), "DNS lookup") || strings.Contains(err.Error(), "firewall") {
		t.Fatalf("got %v, want an error that blames DNS", err)
	}
	c.dns.set(silent, answering)
	must.Succeed(t, add())
}
