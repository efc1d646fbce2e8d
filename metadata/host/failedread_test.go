package host

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A node keeps the replicas of a store whose cause has the operation "read".
func TestAFailedReadDoesNotHideASyncInFlight(t *testing.T) {
	for _, syncing := range []bool{false, true} {
		g := newGuardFS(vfs.NewMem())
		read := func() error {
			return g.read("table", func() error { return &os.PathError{Op: "read", Path: "table", Err: syscall.EIO} })
		}
		if syncing {
			_ = g.write("log", func() error {
				_ = read()
				return syscall.EIO
			})
		} else {
			_ = read()
		}
		cause, ok := errors.AsType[*os.PathError](g.err())
		if !ok || (cause.Op == "read") == syncing || !errors.Is(cause, syscall.EIO) {
			t.Errorf("with a sync in flight %t, the cause is %v", syncing, g.err())
		}
	}
}
