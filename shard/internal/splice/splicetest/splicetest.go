// Package splicetest lets tests skip on machines that do not grant large pipes.
package splicetest

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/shard/internal/splice"
)

// NeedPipes skips the test unless this process can have n pipes of splice.MaxSize at once. For an unprivileged user,
// fs.pipe-max-size or the pipes of the user's other processes can prevent that.
func NeedPipes(t *testing.T, n int) {
	t.Helper()
	if n == 0 {
		return
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(r.Close(), w.Close()) }()
	if _, err := unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, splice.MaxSize); err != nil {
		t.Skipf("cannot get a pipe of %d bytes: %v", splice.MaxSize, err)
	}
	NeedPipes(t, n-1) // while this pipe is still open
}
