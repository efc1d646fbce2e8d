package testcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/patience"
	"objstore/internal/test/testenv"
)

// NATS is a nats-server that keeps its address and its streams across restarts.
type NATS struct {
	Host, URL string
	Process   *Process // of the last Start

	program, dir string
}

// NewNATS prepares a server on a Network of its own.
func NewNATS(tb testing.TB) *NATS {
	tb.Helper()
	cache, _ := os.UserCacheDir()
	program, err := exec.LookPath(filepath.Join(cache, "objstore-e2e", "apps", "nats", "nats-server"))
	if err != nil {
		testenv.Missing(tb, "%v; run scripts/test-apps-tools nats", err)
	}
	n := &NATS{Host: MustReserve(tb).Host(1), program: program, dir: tb.TempDir()}
	n.URL = fmt.Sprintf("nats://%s:%d", n.Host, BasePort)
	return n
}

// JetStream returns the line of configuration that turns JetStream on.
func (n *NATS) JetStream() string { return fmt.Sprintf("jetstream {store_dir: %q}", n.dir) }

// Start runs the server with these lines of configuration until the test ends, and waits until it is ready.
func (n *NATS) Start(tb testing.TB, config ...string) {
	tb.Helper()
	file := filepath.Join(tb.TempDir(), "nats.conf")
	err := os.WriteFile(file, fmt.Appendf(nil, "listen: %q\n%s\n", strings.TrimPrefix(n.URL, "nats://"), strings.Join(config, "\n")), 0o600)
	if err == nil {
		n.Process, err = StartProcess(exec.Command(n.program, "--config", file), file+".log")
	}
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(n.Process.Kill)
	if err := Poll(tb.Context(), patience.Limit, "nats-server", func() error {
		if err := n.Process.Err(); err != nil {
			tb.Fatal(err)
		}
		if out := n.Process.Output(); !strings.Contains(out, "Server is ready") {
			return errors.New(out)
		}
		return nil
	}); err != nil {
		tb.Fatal(err)
	}
}
