package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheNodeKeyNeedsItsOwnFile(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"master.key", "node.key"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("master.key", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"node.key": "<nil>", "master.key": "its own file", "link": "its own file"} {
		_, err := Load([]string{"OBJ_KMS_KEY_FILE=" + filepath.Join(dir, "master.key"), "OBJ_NODE_KEY_FILE=" + filepath.Join(dir, name)})
		if got := fmt.Sprint(err); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
