package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"objstore/cmd/objstore/internal/envfile"
	"objstore/keys/secretfile"
)

// initAsService checks the service's command line, and then runs the first start. Both happen in child processes with the
// service's flags, settings and user. They thus refuse what the service would refuse, and create no file that it cannot read.
// If the folders are a member's already, the second child only compares them with the token.
func initAsService(ctx context.Context, e env, o *initOptions, file *envfile.File, member bool) error {
	findOwner, warnings := folderOwner, io.Discard
	if member {
		findOwner, warnings = anyFolderOwner, e.err
	}
	owner, err := findOwner(file.Dirs())
	if err != nil {
		return usage(err)
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	child := asService(ctx, e, file, owner)
	child.Args = slices.Concat(child.Args, []string{"server", "--init-only"}, file.Flags(), file.Dirs())
	if o.expect > 0 {
		child.Args = append(child.Args, "--bootstrap-expect", strconv.Itoa(o.expect))
	}
	if o.join != "" {
		switch token, err := copyToken(o.tokenFile); {
		case err == nil:
			defer func() { _ = token.Close() }() // it is only in memory
			child.ExtraFiles = []*os.File{token}
			child.Args = append(child.Args, "--join", o.join, "--token-file", "/proc/self/fd/3")
		case member && errors.Is(err, fs.ErrNotExist): // a used token is often deleted
			fmt.Fprintf(e.err, "warning: %s does not exist, so it is unknown whether %s is in this node's cluster\n", o.tokenFile, o.join)
		default:
			return usage(fmt.Errorf("--token-file: %w", err))
		}
	}
	child.SysProcAttr.Pdeathsig = syscall.SIGKILL
	runtime.LockOSThread() // the child is killed when this thread ends
	defer runtime.UnlockOSThread()
	err = checkService(ctx, e, file, owner, warnings, true).Run()
	if err == nil {
		err = child.Run()
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("init did not finish within %s; correct the cause above, and repeat the command", o.timeout)
	case isRefusal(err):
		return usage(errors.New("init was refused; correct the cause above, and repeat the command"))
	}
	return fmt.Errorf("init did not finish (%w); repeat the command", err)
}

// copyToken puts the token into a file in memory, because the folders' owner may be unable to read the original.
func copyToken(path string) (*os.File, error) {
	if path == "-" {
		path = "/dev/stdin"
	}
	token, err := secretfile.ReadToken(path)
	if err != nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate("token", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "token")
	if _, err := f.WriteString(token.Text()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
