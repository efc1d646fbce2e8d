package filecopy

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"
)

// aclAttributes are the extended attributes that hold a file's ACL, locally and on NFS 4.
var aclAttributes = []string{"system.posix_acl_access", "system.nfs4_acl"}

// inherit gives an empty partial file the owner, group, ACL and mode of the file that it replaces.
//
// A replacement is a new inode, which would belong to whoever runs the copy and have the folder's
// default ACL. That could lock the owner out, or let others in.
//
// Invariant: a download changes nobody's access to a file. If it cannot keep that, it fails.
func (f *partial) inherit(path string, old fs.FileInfo) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	has, want := info.Sys().(*syscall.Stat_t), old.Sys().(*syscall.Stat_t)
	if has.Uid != want.Uid || has.Gid != want.Gid {
		if err := unix.Fchown(int(f.Fd()), int(want.Uid), int(want.Gid)); err != nil {
			return fmt.Errorf("the file belongs to user %d and group %d, which its replacement cannot (%w); "+
				"copy as that user with that group, or remove the file first", want.Uid, want.Gid, err)
		}
	}
	if err := f.inheritACL(path); errors.Is(err, fs.ErrNotExist) {
		return errChanged
	} else if err != nil {
		return fmt.Errorf("the file's ACL cannot be kept (%w); remove the file first", err)
	}
	if info, err = f.Stat(); err == nil && info.Mode().Perm() != old.Mode().Perm() { // on NFS 4, a chmod rewrites the ACL
		_ = f.Chmod(old.Mode().Perm()) // not every file system has modes
	}
	return err
}

func (f *partial) inheritACL(path string) error {
	for _, attribute := range aclAttributes {
		acl, err := readAttribute(path, attribute)
		if err == nil {
			err = unix.Fsetxattr(int(f.Fd()), attribute, acl, 0)
		} else if errors.Is(err, unix.ENODATA) {
			err = unix.Fremovexattr(int(f.Fd()), attribute)
		}
		if err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
	}
	return nil
}

func readAttribute(path, attribute string) ([]byte, error) {
	n, err := unix.Lgetxattr(path, attribute, nil)
	if err != nil {
		return nil, err
	}
	value := make([]byte, n)
	if n, err = unix.Lgetxattr(path, attribute, value); err != nil {
		return nil, err
	}
	return value[:n], nil
}
