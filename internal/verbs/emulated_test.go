package verbs

import "testing"

func TestOnlyAnOrdinaryFolderCountsAsEmulatedSysfs(t *testing.T) {
	for root, want := range map[string]bool{"": false, "/sys/class": false, t.TempDir(): true} {
		t.Setenv("SYSFS_PATH", root)
		if got := EmulatedSysfs(); got != want {
			t.Errorf("with SYSFS_PATH=%q, got %v", root, got)
		}
	}
}
