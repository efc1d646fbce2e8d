package testenv

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// DependOn declares files or folders of this module that a test gives to another program.
//
// go test repeats a cached result until the test binary changes, or a file or variable that the
// test's own process has read. It cannot see what a child process reads, so after an edit of a
// script it would report a pass for a test that it has not run. DependOn reads the files' sizes and
// modification times, which go test then records.
func DependOn(tb testing.TB, paths ...string) {
	tb.Helper()
	for _, path := range paths {
		err := filepath.WalkDir(path, func(name string, _ fs.DirEntry, err error) error {
			if err == nil {
				_, err = os.Stat(name)
			}
			return err
		})
		if err != nil {
			tb.Fatal(err)
		}
	}
}

// bypassCache keeps go test from caching this package's result. A process test depends on the whole
// product, which it does not import. go test saves no result without the log of what a test has read.
func bypassCache(tb testing.TB) {
	tb.Helper()
	log := flag.Lookup("test.testlogfile").Value.String()
	if log == "" {
		return
	}
	if err := os.Remove(log); err != nil && !errors.Is(err, fs.ErrNotExist) {
		tb.Fatal(err)
	}
}
