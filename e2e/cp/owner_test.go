package cp

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"objstore/internal/test/testenv"
)

const accessACL = "system.posix_acl_access"

func (r *rig) requireRoot() {
	if os.Geteuid() != 0 {
		testenv.Missing(r, "this test needs root")
	}
}

// aclFor returns an ACL that lets one more user read, in the layout of Linux's posix_acl_xattr.h.
func aclFor(uid uint32) []byte {
	const noID = 1<<32 - 1
	acl, _ := binary.Append(nil, binary.LittleEndian, []uint32{2,
		0x01 | 6<<16, noID, 0x02 | 4<<16, uid, 0x04, noID, 0x10 | 4<<16, noID, 0x20, noID})
	return acl
}

func (r *rig) acl(name string) string {
	value := make([]byte, 256)
	n, _ := unix.Getxattr(r.path(name), accessACL, value)
	return string(value[:max(n, 0)])
}

// asUser runs a command as user and group 1000, who is also in group 2000.
func (r *rig) asUser(cmd *exec.Cmd) *exec.Cmd {
	program, err := os.Open(cmd.Path) // the checkout may be closed to that user
	r.Check(err)
	r.Cleanup(func() { r.Check(program.Close()) })
	r.Check(os.Chmod(filepath.Dir(r.Home), 0o755))
	cmd.Path, cmd.ExtraFiles = "/proc/self/fd/3", []*os.File{program}
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: 1000, Gid: 1000, Groups: []uint32{2000}}
	return cmd
}

func testOwners(r *rig) {
	r.requireRoot()
	owners := map[string][2]int{"own": {1000, 1000}, "team": {1000, 2000}, "acl": {1000, 1000}, "other": {1001, 2000}, "closed": {1000, 3000}}
	for name, owner := range owners {
		r.write("out", files{name: "old"})
		r.Check(os.Chown(r.path("out/"+name), owner[0], owner[1]))
		r.Check(os.Chmod(r.path("out/"+name), 0o640))
		r.put(name, "new")
	}
	r.Check(unix.Setxattr(r.path("out/acl"), accessACL, aclFor(1002), 0))
	r.Check(unix.Setxattr(r.path("out"), "system.posix_acl_default", aclFor(1003), 0))
	r.Check(os.Chmod(r.path("out"), 0o777))
	keepsAccess := func() {
		r.Helper()
		all := r.snapshot("out")
		for name, owner := range owners {
			e, acl := all["out/"+name], r.acl("out/"+name)
			if e.mode != 0o640 || [2]int{int(e.uid), int(e.gid)} != owner || acl != (files{"acl": string(aclFor(1002))})[name] {
				r.Errorf("%s became %+v with the ACL %q", name, e, acl)
			}
		}
	}

	_, errs := r.Exec(1, r.asUser(r.command("-r @ out")))
	r.Mentions(errs, "user 1001 and group 2000", "user 1000 and group 3000", "could not copy 2 files")
	r.has("out", files{"own": "new", "team": "new", "acl": "new", "other": "old", "closed": "old"})
	keepsAccess()

	r.put("acl", "newer")
	r.cp(0, "-r @ out")
	r.has("out", files{"own": "new", "team": "new", "acl": "newer", "other": "new", "closed": "new"})
	keepsAccess()
	r.Exec(0, r.asUser(r.command("-r @ out"))) // an equal file is not replaced
}

// lowerCase is a file system that ignores case.
type lowerCase struct{ fuse.RawFileSystem }

func (l lowerCase) Lookup(c <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	return l.RawFileSystem.Lookup(c, in, strings.ToLower(name), out)
}

func (l lowerCase) Mkdir(c <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return l.RawFileSystem.Mkdir(c, in, strings.ToLower(name), out)
}

func (l lowerCase) Rename(c <-chan struct{}, in *fuse.RenameIn, from, to string) fuse.Status {
	return l.RawFileSystem.Rename(c, in, from, strings.ToLower(to))
}

func testIgnoredCase(r *rig) {
	r.requireRoot()
	tree := files{"README": "1", "readme": "2", "Dir/f": "3", "dir/f": "4", "Other/a": "5", "Other/b": "6"}
	for key, content := range tree {
		r.put(key, content)
	}
	r.cp(0, "-r @ exact")
	r.has("exact", tree)

	r.Check(os.Mkdir(r.path("disk"), 0o755))
	r.Check(os.Mkdir(r.path("out"), 0o755))
	root, err := fs.NewLoopbackRoot(r.path("disk"))
	r.Check(err)
	server, err := fuse.NewServer(lowerCase{fs.NewNodeFS(root, &fs.Options{})}, r.path("out"), &fuse.MountOptions{DirectMountStrict: true})
	if err != nil {
		testenv.Missing(r, "no FUSE: %v", err)
	}
	go server.Serve()
	defer func() { r.Check(server.Unmount()) }()
	r.cp(1, "-r @ out", "ignores case", "could not copy 2 files")
	r.has("disk", files{"readme": "1", "dir/f": "3", "other/a": "5", "other/b": "6"})
	r.cp(0, "-r @ out --exclude README --exclude Dir/*")
	r.has("disk", files{"readme": "2", "dir/f": "4", "other/a": "5", "other/b": "6"})
}
