package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Program returns the path of a program that scripts/test-tools installs. It calls Missing if that
// is not on the PATH.
func Program(tb testing.TB, name string) string {
	tb.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		Missing(tb, "%v; run scripts/test-tools", err)
	}
	return path
}

// AppTool returns the path of a file that scripts/test-apps-tools installs, such as conda/bin/mc. It
// calls Missing if that is not there.
func AppTool(tb testing.TB, name string) string {
	tb.Helper()
	cache, err := os.UserCacheDir()
	path := filepath.Join(cache, "objstore-e2e", "apps", name)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		Missing(tb, "%v; run scripts/test-apps-tools", err)
	}
	return path
}
