package store

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// A container that starts during the power-loss test must not get a copy of its file system.
func TestOtherProcessesDoNotSeeTheMountsOfTheseTests(t *testing.T) {
	dir := mount(t, "none", "tmpfs", "size=1m", 0)
	for pid, want := range map[int]bool{os.Getpid(): true, os.Getppid(): false} {
		mounts, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
		must(t, err)
		if sees := strings.Contains(string(mounts), dir); sees != want {
			t.Errorf("process %d sees the mount: %t, want %t", pid, sees, want)
		}
	}
}
