// Package splice sends a range of a file to a socket without copying it, through a pipe that references the file's pages.
//
// Unlike sendfile(2), it separates the two halves. Reading can wait for a drive and fail with a drive's errors. Sending can
// wait for a peer and fail with a connection's errors. The caller can therefore limit and report each half on its own.
package splice

import (
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// MaxSize is the capacity of a pipe in bytes. It is the largest that Linux grants an unprivileged user by default.
const MaxSize = 1 << 20

// ErrUnavailable means that a range cannot be spliced now. The caller should read and write it instead.
var ErrUnavailable = errors.New("splice: not available")

// Pipe holds one range of a file. It is not safe for concurrent use.
type Pipe struct {
	r, w int // file descriptors
	size int // bytes held
}

// Read returns a pipe that holds n bytes of the file fd, from offset off. It may wait for the drive.
//
// The error is ErrUnavailable if there is no pipe for the range or the file system cannot splice, io.ErrUnexpectedEOF if the
// file ends early, and otherwise the syscall.Errno of the read. The range must not be modified until the peer has received it.
func Read(fd int, off int64, n int) (*Pipe, error) {
	// A pipe has one slot per page, so an unaligned range can need one more slot than its length suggests.
	if int(off%int64(os.Getpagesize()))+n > MaxSize {
		return nil, ErrUnavailable
	}
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		return nil, ErrUnavailable
	}
	p := &Pipe{r: fds[0], w: fds[1]}
	if err := p.fill(fd, off, n); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

func (p *Pipe) fill(fd int, off int64, n int) error {
	if _, err := unix.FcntlInt(uintptr(p.w), unix.F_SETPIPE_SZ, MaxSize); err != nil {
		return ErrUnavailable // above fs.pipe-max-size or fs.pipe-user-pages-soft
	}
	for p.size < n {
		moved, err := unix.Splice(fd, &off, p.w, nil, n-p.size, unix.SPLICE_F_NONBLOCK)
		switch {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOSYS), errors.Is(err, unix.EPERM):
			return ErrUnavailable
		case err != nil:
			return err
		case moved == 0:
			return io.ErrUnexpectedEOF
		default:
			p.size += int(moved)
		}
	}
	return nil
}

// Send writes header and then the pipe's contents to a TCP connection, under the connection's write deadline.
func (p *Pipe) Send(conn syscall.Conn, header []byte) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var sendErr error
	err = raw.Write(func(fd uintptr) (done bool) {
		header, sendErr = p.send(int(fd), header)
		return !errors.Is(sendErr, unix.EAGAIN)
	})
	if err != nil {
		return err
	}
	return os.NewSyscallError("splice", sendErr)
}

// send writes until the socket is full, and returns the unsent part of header.
func (p *Pipe) send(socket int, header []byte) ([]byte, error) {
	for len(header) > 0 || p.size > 0 {
		var err error
		if len(header) > 0 {
			var n int
			// MSG_MORE keeps the header from leaving in a packet of its own.
			if n, err = unix.SendmsgN(socket, header, nil, nil, unix.MSG_MORE|unix.MSG_NOSIGNAL); err == nil {
				header = header[n:]
			}
		} else {
			var n int64
			if n, err = unix.Splice(p.r, nil, socket, nil, p.size, unix.SPLICE_F_NONBLOCK); err == nil {
				p.size -= int(n)
			}
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			return header, err
		}
	}
	return nil, nil
}

// Close discards what was not sent. It must be called exactly once.
func (p *Pipe) Close() {
	_ = unix.Close(p.r) // closing a pipe cannot lose data
	_ = unix.Close(p.w)
}
