//go:build amd64 && !purego

package md5sha256

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/testenv"
)

// The other tests skip on a processor without SHA extensions, and would leave the assembly unchecked.
// This one repeats them on an emulated processor. It runs on every machine, so that it cannot decay.
func TestSumsMatchOnAnEmulatedProcessor(t *testing.T) {
	cache, _ := os.UserCacheDir()
	qemu := filepath.Join(cache, "objstore-e2e/apps/qemu/bin/qemu-x86_64")
	if _, err := os.Stat(qemu); err != nil {
		testenv.Missing(t, "%v; run scripts/test-apps-tools qemu", err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	tests := []string{"TestSumsMatchTheStandardLibrary", "FuzzSums"}
	out, err := exec.CommandContext(t.Context(), qemu, "-cpu", "max", self, "-test.v", "-test.run", strings.Join(tests, "|")).CombinedOutput()
	for _, name := range tests {
		if err != nil || !strings.Contains(string(out), "--- PASS: "+name+" ") {
			t.Fatalf("%s did not pass under QEMU: %v\n%s", name, err, out)
		}
	}
}
