package testcluster

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"objstore/internal/test/testenv"
	"objstore/internal/verbs/double"
)

// envFixture makes this test binary a package that uses RunIsolated.
const envFixture = "TESTCLUSTER_FIXTURE"

func TestMain(m *testing.M) {
	if os.Getenv(envFixture) == "" || Isolated() {
		os.Exit(m.Run())
	}
	os.Exit(RunIsolated(nil))
}

// The fixture listens on an address that its parent holds, and fails on request.
func TestFixture(t *testing.T) {
	address := os.Getenv(envFixture)
	if address == "" {
		return
	}
	t.Run("listens", func(t *testing.T) {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	})
	t.Run("fails", func(t *testing.T) { t.Error("as requested") })
	t.Run("crashes", func(*testing.T) { os.Exit(3) })
}

func TestAnIsolatedTestHasItsOwnNetworkAndItsFailureCounts(t *testing.T) {
	probe := exec.Command("ip", "link", "set", "lo", "up")
	probe.SysProcAttr = double.Namespace()
	if err := probe.Run(); err != nil {
		testenv.Missing(t, "needs iproute2, and root or user namespaces: %v", err)
	}
	held, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	for _, c := range []struct {
		pattern, want string
		passes        bool
	}{
		{"Fixture/listens", "--- PASS: TestFixture/listens", true},
		{"Fixture/fails", "as requested", false},
		{"Fixture/crashes", "TestFixture: exit status 3", false},
		{"Mistyped", "testing: warning: no tests to run", true},
	} {
		cmd := exec.Command(os.Args[0], "-test.v", "-test.run="+c.pattern)
		cmd.Env = append(os.Environ(), envFixture+"="+held.Addr().String(), EnvBinary+"=unused")
		out, err := cmd.CombinedOutput()
		if (err == nil) != c.passes || !strings.Contains(string(out), c.want) {
			t.Errorf("%s: %v, want %q in:\n%s", c.pattern, err, c.want, out)
		}
	}
}
