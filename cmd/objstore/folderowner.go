package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"objstore/cluster"
)

// checkNotRoot refuses to write as root in the folders of a node that runs as another user. The command
// would succeed, and leave files that the node cannot open.
func checkNotRoot(dirs []string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	for _, dir := range dirs {
		var st unix.Stat_t
		if unix.Stat(filepath.Join(dir, cluster.IdentityFile), &st) == nil && st.Uid != 0 {
			return fmt.Errorf("the node in %s runs as user %d, which could not open the files that root would create there; "+
				"repeat the command with this prefix: setpriv --reuid=%[2]d --regid=%d --init-groups", dir, st.Uid, st.Gid)
		}
	}
	return nil
}

// serviceFolders returns those of dirs that objstore.service uses, unless this process is that service.
func serviceFolders(e env, dirs []string) []string {
	if e.get("NOTIFY_SOCKET") != "" {
		return nil
	}
	return slices.DeleteFunc(findLocalNode(e).dirs, func(dir string) bool { return !slices.Contains(dirs, filepath.Clean(dir)) })
}
