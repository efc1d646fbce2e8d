package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/cmd/objstore/internal/envfile"
)

// serviceUser runs objstore.service.
const serviceUser = "objstore"

// asService returns this program as a command with the service's settings and user. The caller appends the arguments.
func asService(ctx context.Context, e env, file *envfile.File, owner *syscall.Credential) *exec.Cmd {
	child := exec.CommandContext(ctx, "/proc/self/exe")
	child.Args = []string{"objstore"}
	child.Dir = "/"
	child.Env = serviceEnviron(e.environ, file)
	child.Stdout, child.Stderr = e.out, e.err
	child.SysProcAttr = &syscall.SysProcAttr{Credential: owner}
	child.WaitDelay = time.Second
	return child
}

// checkService returns the command that tries the service's command line, without starting the node. Its warnings go to out.
func checkService(ctx context.Context, e env, file *envfile.File, owner *syscall.Credential, out io.Writer, beforeInit bool) *exec.Cmd {
	child := asService(ctx, e, file, owner)
	child.Args = slices.Concat(child.Args, []string{"server", "--check-only", fmt.Sprint("--before-init=", beforeInit), "--existing"},
		file.Flags(), file.Dirs())
	child.Stdout = out
	return child
}

// isRefusal reports whether a command from asService refused its input.
func isRefusal(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && (exit.ExitCode() == exitUsage || exit.ExitCode() == exitStayDown)
}

// serviceEnviron returns the file's variables. Of the caller's settings it keeps only the root keys, which matter only at the
// first start. Any other would be missing when the service starts.
func serviceEnviron(environ []string, file *envfile.File) []string {
	kept := slices.DeleteFunc(slices.Clone(environ), func(variable string) bool {
		return strings.HasPrefix(variable, "OBJ_") && !strings.HasPrefix(variable, "OBJ_ROOT_")
	})
	return append(kept, file.Environ()...)
}

// anyFolderOwner is folderOwner for the first folder that has one. A node starts without some of its drives.
func anyFolderOwner(dirs []string) (owner *syscall.Credential, err error) {
	for _, dir := range dirs {
		if owner, err = folderOwner([]string{dir}); err == nil {
			break
		}
	}
	return owner, err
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
