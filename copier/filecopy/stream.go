package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"objstore/internal/base/cli/terminal"
)

const (
	descriptorFolder = "/proc/self/fd"
	maxLinks         = 40 // in a row, as in Linux
)

var (
	errStreamChanged = errors.New("the object was replaced while it was copied; discard the output, and copy it again")
	errStreamDamaged = errors.New("the received bytes do not have the object's checksum; discard the output, " +
		"and if this repeats, check the network and any proxy")
	errStillWriting = errors.New("a write was abandoned")
)

// stream is a destination that is written in order and never replaced: a descriptor that this
// process inherited, a named pipe or a device.
//
// What was written cannot be taken back. So the last range is held until the whole object is
// verified, and a reader that ignores the exit status still gets no complete object that is wrong.
type stream struct {
	file    *os.File
	writer  io.Writer
	written int64
}

// descriptorOf returns the number of the descriptor that a path such as /dev/stdout names.
// Opening that path again would lose the offset of a redirected file, and fails for a socket.
func descriptorOf(path string) (descriptor int, ok bool) {
	if path == "-" {
		return unix.Stdout, true
	}
	for range maxLinks {
		dir, name := filepath.Split(path)
		resolved, _ := filepath.EvalSymlinks(dir)
		if own, err := filepath.EvalSymlinks(descriptorFolder); err == nil && resolved == own {
			descriptor, err = strconv.Atoi(name)
			return descriptor, err == nil
		}
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !strings.HasPrefix(target, "/") {
			target = dir + target
		}
		path = target
	}
	return 0, false
}

// ToDescriptor reports whether the data goes to an inherited descriptor, such as standard output.
func (p Paths) ToDescriptor() bool {
	_, ok := descriptorOf(p.local)
	return ok && !p.upload
}

func (p Paths) toStream() bool {
	info, err := os.Stat(p.local)
	return p.ToDescriptor() || (!p.upload && err == nil && info.Mode()&(fs.ModeDevice|fs.ModeNamedPipe) != 0)
}

// openStream waits until a named pipe has a reader.
func openStream(ctx context.Context, path string) (*stream, error) {
	if descriptor, ok := descriptorOf(path); ok {
		return openDescriptor(descriptor, path)
	}
	flags := os.O_WRONLY | unix.O_NOCTTY
	if info, err := os.Stat(path); err == nil && info.Mode().Type() == fs.ModeDevice {
		flags |= os.O_EXCL // the kernel then refuses a block device that is mounted
	}
	var f *os.File
	err := interruptible(ctx, func() (err error) {
		f, err = os.OpenFile(path, flags, 0)
		return err
	})
	if errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("%w; it may hold a mounted file system, so check the name", err)
	} else if err != nil {
		return nil, err
	}
	return &stream{file: f, writer: f}, nil
}

func openDescriptor(descriptor int, path string) (*stream, error) {
	// This program's own descriptors have FD_CLOEXEC, and an inherited one cannot.
	if flags, err := unix.FcntlInt(uintptr(descriptor), unix.F_GETFD, 0); err != nil || flags&unix.FD_CLOEXEC != 0 {
		return nil, fmt.Errorf("%q is not open; redirect it in the shell", path)
	}
	copied, err := unix.FcntlInt(uintptr(descriptor), unix.F_DUPFD_CLOEXEC, unix.Stderr+1)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(copied), path)
	if terminal.Screen(f) != nil {
		return &stream{file: f, writer: terminal.NewWriter(f)}, nil
	}
	return &stream{file: f, writer: f}, nil
}

// interruptible returns when ctx ends, although call may be blocked in the kernel by a pipe's reader.
func interruptible(ctx context.Context, call func() error) error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errStillWriting
	}
}

func (s *stream) write(ctx context.Context, p []byte) error {
	s.written += int64(len(p))
	return interruptible(ctx, func() error {
		_, err := s.writer.Write(p)
		return err
	})
}

// sync makes a redirected file or a block device durable. Other streams have no such call.
func (s *stream) sync() error {
	info, err := s.file.Stat()
	if err != nil || (!info.Mode().IsRegular() && info.Mode().Type() != fs.ModeDevice) {
		return err
	}
	return s.file.Sync()
}

// downloadStream starts again with a replaced object only while nothing has been written.
func (r *run) downloadStream(ctx context.Context, o object) {
	key := o.key
	r.copyFile(ctx, r.url(key), o.size, func(attempt int) (result outcome, err error) {
		if attempt > 0 {
			if o, err = r.store.head(ctx, key, "", 0); err != nil {
				return 0, err
			}
		}
		result, err = r.writeStream(ctx, o)
		switch {
		case err == nil:
			err = r.stream.sync()
		case hasChanged(err) && r.stream.written > 0:
			err = errStreamChanged
		case errors.Is(err, errDamaged):
			err = errStreamDamaged
		}
		return result, err
	})
}

// writeStream reads several ranges at once. Each keeps its buffer until its turn has come.
func (r *run) writeStream(ctx context.Context, o object) (result outcome, err error) {
	if o.size == 0 {
		return copied, nil
	}
	check, err := r.newVerifier(ctx, o)
	if err != nil {
		return 0, err
	}
	turns := make([]chan struct{}, r.width(o.size)) // range i waits at i modulo the width
	for i := range turns {
		turns[i] = make(chan struct{}, 1)
	}
	turns[0] <- struct{}{}
	err = r.readRanges(ctx, o, func(ctx context.Context, i int, p []byte) (err error) {
		check.addRange(i, p)
		select {
		case <-turns[i%len(turns)]:
		case <-ctx.Done():
			return ctx.Err()
		}
		check.addInOrder(p)
		if int64(i)*rangeBytes+int64(len(p)) == o.size {
			if result, err = verified(check.verdict(), nil); err != nil {
				return err
			}
		}
		if err := r.stream.write(ctx, p); err != nil {
			return err
		}
		turns[(i+1)%len(turns)] <- struct{}{}
		return nil
	})
	return result, err
}
