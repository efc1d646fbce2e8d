package double

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/patience"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

// withDevice prepares a command that gets the device from the wrapper alone.
func withDevice(ctx context.Context, fabric, devices string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(Lib(), "with-device"), append([]string{fabric, devices}, args...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), EnvRDMACore + "=" + os.Getenv(EnvRDMACore)}
	return cmd
}

func TestTheGenuineLibrariesAreLoaded(t *testing.T) {
	open(t, "mlx5_0", remoteAll)
	folder := must(filepath.EvalSymlinks(cmp.Or(os.Getenv(EnvRDMACore), "/usr")))(t)
	maps := string(must(os.ReadFile("/proc/self/maps"))(t))
	for _, name := range []string{"libibverbs", "libmlx5"} {
		path := regexp.MustCompile(`/.*/` + name + `\.so.*`).FindString(maps)
		t.Log(path)
		if !strings.HasPrefix(path, folder) {
			t.Errorf("%s is loaded from %q, expected it under %s", name, path, folder)
		}
	}
}

// runPerftest runs a perftest server and its client on one fabric.
func runPerftest(t *testing.T, fabric string, port int, args ...string) {
	t.Helper()
	if _, err := exec.LookPath(args[0]); err != nil {
		testenv.Missing(t, "%v: install perftest", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	args = append(args, "--gid-index=3", "--CPU-freq", "--port="+strconv.Itoa(port))
	served := make(chan error, 1)
	run := func(devices string, args ...string) error {
		if out, err := withDevice(ctx, fabric, devices, args...).CombinedOutput(); err != nil {
			cancel()
			return fmt.Errorf("%v: %w\n%s", args, err, out)
		}
		return nil
	}
	go func() { served <- run("mlx5_0@10.77.0.1", args...) }()

	listening := fmt.Appendf(nil, ":%04X 00000000:0000 0A", port)
	testwait.Poll(ctx, patience.Limit, 10*time.Millisecond, func() bool {
		return bytes.Contains(must(os.ReadFile("/proc/net/tcp"))(t), listening)
	})
	check(t, run("mlx5_0@10.77.0.2", append(args, "127.0.0.1")...), <-served)
}

func TestPerftestRunsOnTheDevice(t *testing.T) {
	Need(t)
	for i, c := range []struct{ op, transport string }{{"write", "dc"}, {"read", "dc"}, {"send", "rc"}} {
		t.Run(c.transport+" "+c.op, func(t *testing.T) {
			fabric := t.TempDir()
			runPerftest(t, fabric, 18515+i, "ib_"+c.op+"_bw", "-c", strings.ToUpper(c.transport), "--size=65536", "--iters=500")
			count := 0
			for _, a := range must(Accesses(fabric))(t) {
				if a.Transport == c.transport && a.Op == c.op && a.Status == 0 && a.Bytes == 65536 && a.By != a.Of {
					count++
				}
			}
			if violations := must(Violations(fabric))(t); count != 500 || len(violations) > 0 {
				t.Errorf("the device executed %d of 500 requests; violations: %q", count, violations)
			}
		})
	}
}

// cat opens its files with open, and sed with fopen.
func TestAProgramThatIgnoresSysfsPathFindsTheLID(t *testing.T) {
	Need(t)
	for _, reader := range [][]string{{"cat"}, {"sed", ""}} {
		args := append(reader, "/proc/modules", "/sys/class/infiniband/ib9/ports/1/lid")
		out, err := withDevice(t.Context(), t.TempDir(), "ib9@/lid=26", args...).CombinedOutput()
		if err != nil || string(out) != "0x1a\n" {
			t.Errorf("%s: got %q, %v; expected no modules and the LID 0x1a", reader[0], out, err)
		}
	}
}

func TestABadDeviceDescriptionIsExplained(t *testing.T) {
	Need(t)
	for devices, want := range map[string]string{
		"mlx5_0":                "name@address",
		"mlx5_0@10.0.0":         "an IP address",
		"mlx5_0@10.0.0.1/24":    "an MTU",
		"mlx5_0:2@10.0.0.1":     "its ports in order",
		"mlx5_0@/lid=70000":     "a number up to 65535",
		"mlx5_0@10.0.0.1/lid=1": "no address",
	} {
		out, err := withDevice(t.Context(), t.TempDir(), devices, "true").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "expected "+want) {
			t.Errorf("%s: %v: %s", devices, err, out)
		}
	}
}
