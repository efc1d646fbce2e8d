package testcluster

import (
	"crypto/sha256"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"objstore/internal/test/must"
)

// WantUnchanged ends the test if action adds, changes or removes a file in the data folders. It
// ignores the contents of lock files, which hold only a process ID.
func WantUnchanged(tb testing.TB, dirs []string, action func()) {
	tb.Helper()
	before := hashFiles(tb, dirs)
	action()
	after := hashFiles(tb, dirs)
	for _, path := range slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after))) {
		if before[path] != after[path] {
			tb.Fatalf("%s has changed", path)
		}
	}
}

func hashFiles(tb testing.TB, dirs []string) map[string][sha256.Size]byte {
	tb.Helper()
	hashes := map[string][sha256.Size]byte{}
	for _, dir := range dirs {
		must.Succeed(tb, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			var content []byte
			if err == nil && !e.IsDir() && e.Name() != "lock" {
				content, err = os.ReadFile(path)
			}
			hashes[path] = sha256.Sum256(content)
			return err
		}))
	}
	return hashes
}
