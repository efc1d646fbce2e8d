package devcluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestShrinkingKeepsContentAndSkipsADriveInUse(t *testing.T) {
	const size = 3<<20 + 4096
	for _, lastByte := range []int{0, 4095, 4096, size - 1<<20 - 1, size - 1<<20, size - 1} {
		dir, content := t.TempDir(), make([]byte, size)
		content[lastByte] = 1
		segment, ballast := filepath.Join(dir, "segments", "1.seg"), filepath.Join(dir, "ballast")
		if err := errors.Join(os.Mkdir(filepath.Dir(segment), 0o700), os.Mkdir(filepath.Join(dir, "index"), 0o700),
			os.WriteFile(segment, content, 0o600), os.WriteFile(ballast, nil, 0o600), os.Truncate(ballast, 1<<30)); err != nil {
			t.Fatal(err)
		}
		lock, err := vfs.Default.Lock(filepath.Join(dir, "index", "LOCK"))
		if err != nil {
			t.Fatal(err)
		}
		if err := shrinkDrive(dir); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("with the index locked: %v", err)
		}
		if err := errors.Join(lock.Close(), shrinkDrive(dir)); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(segment); err != nil || !bytes.Equal(got, content) {
			t.Errorf("byte %d was lost: %v", lastByte, err)
		}
		if info, err := os.Stat(ballast); err != nil || info.Size() != ballastBytes {
			t.Errorf("the ballast did not shrink: %v", err)
		}
	}
}
