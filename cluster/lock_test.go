package cluster

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestAFolderIsFreeAfterCloseThoughAChildHasItsDescriptor(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		lock, err := LockFolder(dir)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(lock.file.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(inherited) })
		if err := lock.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
