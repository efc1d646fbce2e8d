package ssetest

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// Search returns, for each text that occurs in a file below root, the path of one such file. Texts have
// at most 1 KiB. Stop the nodes first.
func Search(tb testing.TB, root string, texts ...string) map[string]string {
	tb.Helper()
	const step, overlap = 256 << 10, 1 << 10
	found, buf := map[string]string{}, make([]byte, step+overlap)
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		for at, n := int64(0), 0; err == nil; at += step {
			if n, err = f.ReadAt(buf, at); bytes.Count(buf[:n], []byte{0}) == n { // preallocated
				continue
			}
			for _, text := range texts {
				if bytes.Contains(buf[:n], []byte(text)) {
					found[text] = path
				}
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	if err != nil {
		tb.Fatal(err)
	}
	return found
}
