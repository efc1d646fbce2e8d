package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/cmd/objstore/internal/envfile"
	"objstore/internal/keys/secretfile"
)

// serviceUser runs objstore.service.
const serviceUser = "objstore"

// formatFolders runs the first start in a child process, which has the service's command line, settings and user. It thus
// refuses what the service would refuse, and creates no file that the service cannot read.
func formatFolders(ctx context.Context, e env, o *initOptions, file *envfile.File) error {
	owner, err := folderOwner(file.Dirs())
	if err != nil {
		return usage(err)
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	child := exec.CommandContext(ctx, "/proc/self/exe")
	child.Args = slices.Concat([]string{"objstore", "server", "--init-only"}, file.Flags(), file.Dirs())
	if o.expect > 0 {
		child.Args = append(child.Args, "--bootstrap-expect", strconv.Itoa(o.expect))
	}
	if o.join != "" {
		token, err := copyToken(o.tokenFile)
		if err != nil {
			return usage(fmt.Errorf("--token-file: %w", err))
		}
		defer func() { _ = token.Close() }() // it is only in memory
		child.ExtraFiles = []*os.File{token}
		child.Args = append(child.Args, "--join", o.join, "--token-file", "/proc/self/fd/3")
	}
	child.Dir = "/"
	child.Env = serviceEnviron(e.environ, file)
	child.Stdout, child.Stderr = e.out, e.err
	child.SysProcAttr = &syscall.SysProcAttr{Credential: owner, Pdeathsig: syscall.SIGKILL}
	child.WaitDelay = time.Second
	runtime.LockOSThread() // the child is killed when this thread ends
	defer runtime.UnlockOSThread()
	err = child.Run()
	switch {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("init did not finish within %s; correct the cause above, and repeat the command", o.timeout)
	case child.ProcessState.ExitCode() == exitUsage:
		return usage(errors.New("init was refused; correct the cause above, and repeat the command"))
	}
	return fmt.Errorf("init did not finish (%w); repeat the command", err)
}

// serviceEnviron returns the file's variables. Of the caller's settings it keeps only the root keys, which matter only at the
// first start. Any other would be missing when the service starts.
func serviceEnviron(environ []string, file *envfile.File) []string {
	kept := slices.DeleteFunc(slices.Clone(environ), func(variable string) bool {
		return strings.HasPrefix(variable, "OBJ_") && !strings.HasPrefix(variable, "OBJ_ROOT_")
	})
	return append(kept, file.Environ()...)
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

// folderOwner returns the user who owns the folders, or nil if that is this process's user.
func folderOwner(dirs []string) (*syscall.Credential, error) {
	_, noServiceUser := user.Lookup(serviceUser)
	var owner *syscall.Credential
	for _, dir := range dirs {
		var st unix.Stat_t
		switch err := unix.Stat(dir, &st); {
		case err != nil:
			return nil, fmt.Errorf("data folder %s: %w", dir, err)
		case st.Uid == 0 && noServiceUser == nil:
			return nil, fmt.Errorf("data folder %s belongs to root: mount its drive, and then run chown %s: on it", dir, serviceUser)
		case owner == nil:
			owner = &syscall.Credential{Uid: st.Uid, Gid: st.Gid}
		case st.Uid != owner.Uid:
			return nil, fmt.Errorf("data folders %s and %s have different owners: mount their drives, and give both to the service's user", dirs[0], dir)
		}
	}
	switch os.Geteuid() {
	case int(owner.Uid):
		return nil, nil
	case 0:
		return owner, addGroups(owner)
	}
	return nil, fmt.Errorf("data folder %s belongs to another user; run this as root", dirs[0])
}

// addGroups gives the owner its groups, as systemd does, since key files are often readable only by a group. A user without an
// account keeps the folder's group.
func addGroups(owner *syscall.Credential) error {
	account, err := user.LookupId(fmt.Sprint(owner.Uid))
	if errors.As(err, new(user.UnknownUserIdError)) {
		return nil
	} else if err != nil {
		return err
	}
	groups, err := account.GroupIds()
	if err != nil {
		return err
	}
	for _, group := range groups {
		id, err := strconv.ParseUint(group, 10, 32)
		if err != nil {
			return err
		}
		owner.Groups = append(owner.Groups, uint32(id))
		if group == account.Gid {
			owner.Gid = uint32(id)
		}
	}
	return nil
}
