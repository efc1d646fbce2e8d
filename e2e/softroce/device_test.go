package softroce

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
)

// suite is a package's own tests that need a device, run in machines as they are.
type suite struct {
	pkg   string
	limit time.Duration // boot included
	run   string        // which of them
	env   string
	args  string // more flags of the tests
}

func suites() []suite {
	return []suite{
		{pkg: "./internal/verbs", limit: 4 * time.Minute, run: "Device", args: "-require-device -fault-links"},
		{pkg: "./shard/rdma", limit: 8 * time.Minute, run: "Device"},
	}
}

// TestPackagesPassTheirDeviceTests: what packages test on a device where there is one, on one machine. A test that
// skips there is a failure: the device is there.
func TestPackagesPassTheirDeviceTests(t *testing.T) {
	t.Parallel()
	dir := root(t)
	needMachines(t)
	for _, s := range suites() {
		t.Run(filepath.Base(s.pkg), func(t *testing.T) {
			if s.pkg != "./shard/rdma" {
				testcluster.Soak(t)
			}
			t.Parallel()
			folder := t.TempDir()
			buildTests(t, dir, folder, s.pkg)
			ctx, cancel := context.WithTimeout(t.Context(), s.limit+extraLimit)
			defer cancel()
			seconds := int(s.limit.Seconds())
			line := fmt.Sprintf("cd %s; %s exec timeout -k 5 %d %s/%s.test -test.v -test.run '%s' %s", filepath.Join(dir, s.pkg), s.env, seconds-20, folder, filepath.Base(s.pkg), s.run, s.args)
			out, err := machines(ctx, t, dir, "-t", fmt.Sprint(seconds), "-o", filepath.Join(folder, "out"), "--", line)
			shown := show(t, out)
			if err != nil || shown == 0 || strings.Contains(string(out), "--- SKIP") {
				t.Fatalf("%v after %d tests, expected all of them to run and pass:\n%s", err, shown, out)
			}
		})
	}
}
