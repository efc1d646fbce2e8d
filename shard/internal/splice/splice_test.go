package splice_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"objstore/shard/internal/splice"
	"objstore/shard/internal/splice/splicetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// randomFile returns the descriptor and the contents of a new file.
func randomFile(t *testing.T, size int) (int, []byte) {
	t.Helper()
	splicetest.NeedPipes(t, 1)
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, data, 0o600))
	f, err := os.Open(path)
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return int(f.Fd()), data
}

// connect returns both ends of a connection whose buffers are much smaller than a pipe.
func connect(t *testing.T) (sender, receiver *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer func() { must(t, l.Close()) }()
	sender, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	must(t, err)
	receiver, err = l.AcceptTCP()
	must(t, err)
	must(t, errors.Join(sender.SetWriteBuffer(64<<10), receiver.SetReadBuffer(64<<10)))
	t.Cleanup(func() { _, _ = sender.Close(), receiver.Close() })
	return sender, receiver
}

func TestHeaderAndRangeArriveThroughAFullSocket(t *testing.T) {
	fd, data := randomFile(t, 2*splice.MaxSize)
	for _, r := range []struct{ header, off, n int }{{0, 0, 1}, {88, os.Getpagesize(), splice.MaxSize}, {splice.MaxSize, 12345, 54321}} {
		sender, receiver := connect(t)
		p, err := splice.Read(fd, int64(r.off), r.n)
		must(t, err)
		sent := make(chan error, 1)
		go func() { sent <- errors.Join(p.Send(sender, data[:r.header]), sender.Close()) }()
		got, err := io.ReadAll(receiver)
		must(t, errors.Join(err, <-sent))
		p.Close()
		if want := append(bytes.Clone(data[:r.header]), data[r.off:r.off+r.n]...); !bytes.Equal(got, want) {
			t.Errorf("%+v: received %d bytes that differ from the %d sent", r, len(got), len(want))
		}
	}
}

func TestReadErrorsAreToldApartAndLeakNothing(t *testing.T) {
	fd, _ := randomFile(t, 2*splice.MaxSize)
	openFiles := func() int {
		entries, err := os.ReadDir("/proc/self/fd")
		must(t, err)
		return len(entries)
	}
	before := openFiles()
	for _, c := range []struct {
		fd, off, n int
		want       error
	}{
		{fd, 1, splice.MaxSize, splice.ErrUnavailable},
		{fd, 0, splice.MaxSize + 1, splice.ErrUnavailable},
		{fd, 2*splice.MaxSize - 10, 11, io.ErrUnexpectedEOF},
		{-1, 0, 1, syscall.EBADF},
	} {
		if _, err := splice.Read(c.fd, int64(c.off), c.n); !errors.Is(err, c.want) {
			t.Errorf("%d bytes at %d: got %v, want %v", c.n, c.off, err, c.want)
		}
	}
	if after := openFiles(); after != before {
		t.Errorf("%d open files, want %d", after, before)
	}
}

func TestSendEndsWhenThePeerStallsOrCloses(t *testing.T) {
	fd, _ := randomFile(t, splice.MaxSize)
	for _, stalls := range []bool{true, false} {
		sender, receiver := connect(t)
		if stalls {
			must(t, sender.SetWriteDeadline(time.Now().Add(20*time.Millisecond)))
		} else {
			must(t, receiver.Close())
		}
		p, err := splice.Read(fd, 0, splice.MaxSize)
		must(t, err)
		err = p.Send(sender, []byte("header"))
		p.Close()
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) != stalls {
			t.Errorf("peer stalls: %t; got %v", stalls, err)
		}
	}
}
