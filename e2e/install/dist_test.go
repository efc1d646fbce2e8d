package install

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"sync"
	"testing"

	"objstore/internal/test/must"
)

// distFolder receives the output of make dist, which is built once because compressing it is slow.
var distFolder string

func TestMain(m *testing.M) {
	var err error
	if distFolder, err = os.MkdirTemp("", "objstore-dist-"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(distFolder) //nolint:errcheck // No result depends on it.
	m.Run()
}

var makeDist = sync.OnceValue(func() error {
	out, err := shell(context.Background(), repository, `make dist ARCHES=$2 DIST_DIR="$1" VERSION=v1.0.0`, distFolder, runtime.GOARCH)
	if err != nil {
		return fmt.Errorf("make dist: %w\n%s", err, out)
	}
	return nil
})

// copyDist gives dir the packages of version 1.0.0, where every user can read them.
func copyDist(t *testing.T, dir string) {
	t.Helper()
	must.Succeed(t, makeDist())
	mustShell(t, distFolder, `mkdir -p "$1"; cp -p ./* "$1"; chmod 755 "$1"`, dir)
}
