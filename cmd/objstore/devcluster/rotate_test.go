package devcluster

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestReplacingTheKeyAsRootKeepsTheOwnerOfTheFiles(t *testing.T) {
	const uid, gid = 1234, 5678
	dir := t.TempDir()
	files := map[string]any{credentialFile: Credentials{AccessKey: "OLD", SecretKey: "old-secret"}, stateFile: State{Nodes: []NodeState{{Name: "n1"}}}}
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := writeJSON(path, content); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(path, uid, gid); errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL) {
			t.Skipf("needs root: %v", err)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if err := ReplaceKey(dir, "NEW", "new-secret"); err != nil {
		t.Fatal(err)
	}
	if w, err := ReadWhere(dir); err != nil || w.AccessKey != "NEW" {
		t.Errorf("got %+v, %v", w, err)
	}
	for name := range files {
		var st syscall.Stat_t
		if err := syscall.Stat(filepath.Join(dir, name), &st); err != nil || st.Uid != uid || st.Gid != gid || st.Mode&0o777 != 0o600 {
			t.Errorf("%s: owner %d:%d, mode %o: %v", name, st.Uid, st.Gid, st.Mode, err)
		}
	}
}
