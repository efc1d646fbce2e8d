package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"objstore/internal/keys/sse"
	"objstore/internal/test/testenv"
)

// Soak skips a test that is too long for CI, unless testenv.EnvSoak is set.
func Soak(tb testing.TB) {
	tb.Helper()
	if !testenv.Soak() {
		tb.Skip("runs in make soak")
	}
}

// SoakSize returns usual, or large in a soak run. It is for a test that takes the same paths
// with less data, so that it need not leave CI.
func SoakSize[T any](usual, large T) T {
	if testenv.Soak() {
		return large
	}
	return usual
}

// MustBinary is Binary for a test. It ends the test unless process tests are turned on.
func MustBinary(tb testing.TB) string {
	tb.Helper()
	testenv.RequireE2E(tb)
	binary, err := Binary()
	if err != nil {
		tb.Fatal(err)
	}
	return binary
}

// MustReserve claims a Network until the test ends.
func MustReserve(tb testing.TB) *Network {
	tb.Helper()
	network, err := Reserve()
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(network.Close)
	return network
}

// NoCache turns the gateway's cache off, so that every read shows what the drives hold.
const NoCache = "OBJ_GET_CACHE_BYTES=0"

// Settings returns the settings that tests start from, followed by overrides. They shorten the
// waits for background work, and make a test independent of the free space on the machine.
func Settings(overrides ...string) []string {
	return slices.Concat([]string{"OBJ_META_GROUPS=2", "OBJ_GARBAGE_GRACE=1s", "OBJ_REPAIR_AGE=1s",
		"OBJ_DRIVE_RESERVE_BYTES=16MiB", NoCache}, overrides)
}

// MasterKey creates a key file, and returns the setting that gives it to a Node. A Dev has its own.
func MasterKey(tb testing.TB) string {
	tb.Helper()
	path, key := filepath.Join(tb.TempDir(), "master.key"), sse.NewKey()
	if err := os.WriteFile(path, fmt.Appendf(nil, "%x\n", key[:]), 0o600); err != nil {
		tb.Fatal(err)
	}
	return "OBJ_KMS_KEY_FILE=" + path
}

// Start starts d until the test ends. An empty Binary, Dir or Host gets the binary under test, a
// temporary folder or an address on a Network.
func Start(tb testing.TB, d *Dev) *Dev {
	tb.Helper()
	testenv.RequireE2E(tb)
	if d.Binary == "" {
		d.Binary = MustBinary(tb)
	}
	if d.Dir == "" {
		d.Dir = filepath.Join(tb.TempDir(), "dev")
	}
	if d.Host == "" {
		d.Host = MustReserve(tb).Host(1)
	}
	Manage(tb, d)
	if err := d.Start(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return d
}

// StartHTTPS runs a cluster of one node that serves HTTPS, as SSE-C requires, until the test ends.
func StartHTTPS(tb testing.TB, env ...string) *Node {
	tb.Helper()
	host := MustReserve(tb).Host(1)
	n := &Node{Binary: MustBinary(tb), Host: host, Port: BasePort, TLS: NewCertificate(tb, host),
		Dirs: []string{filepath.Join(tb.TempDir(), "drive")},
		Env:  append(Settings("OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_RETRY_DEADLINE=1m"), env...)}
	c := &Cluster{Nodes: []*Node{n}}
	Manage(tb, c)
	if err := c.Form(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return n
}

// Managed is a Dev or a Cluster.
type Managed interface {
	Stop() error
	Logs() []string
}

// Manage stops a cluster when the test ends, and shows the end of its logs if the test failed.
// Create the cluster's temporary folders first, so that they are removed after the stop.
func Manage(tb testing.TB, c Managed) {
	tb.Cleanup(func() {
		if err := c.Stop(); err != nil {
			tb.Error(err)
		}
		if !tb.Failed() {
			return
		}
		for _, log := range c.Logs() {
			text, err := os.ReadFile(log)
			if err != nil {
				text = []byte(err.Error())
			}
			tb.Logf("%s:\n%s", log, Tail(string(text)))
		}
	})
}
