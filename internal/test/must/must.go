// Package must ends a test when one of its steps fails. Like Fatal, its functions must be called on
// the test's goroutine.
package must

import (
	"io"
	"os"
	"path/filepath"
	"testing"
)

// Succeed ends the test if err is not nil.
func Succeed(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// CloseAtCleanup closes c when the test ends. An error fails the test.
func CloseAtCleanup(tb testing.TB, c io.Closer) {
	tb.Helper()
	tb.Cleanup(func() {
		tb.Helper()
		if err := c.Close(); err != nil {
			tb.Error(err)
		}
	})
}

// ReadFile returns a file's contents.
func ReadFile(tb testing.TB, path string) []byte {
	tb.Helper()
	data, err := os.ReadFile(path)
	Succeed(tb, err)
	return data
}

// WriteFile creates or overwrites a file. Only its owner can read a new one.
func WriteFile(tb testing.TB, path, text string) {
	tb.Helper()
	Succeed(tb, os.WriteFile(path, []byte(text), 0o600))
}

// TempFile writes a file that is removed when the test ends, and returns its path.
func TempFile(tb testing.TB, text string) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "file")
	WriteFile(tb, path, text)
	return path
}
