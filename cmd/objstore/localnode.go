package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"objstore/cluster/pki"
	"objstore/cmd/objstore/devcluster"
	"objstore/cmd/objstore/internal/envfile"
	"objstore/internal/base/parse"
	"objstore/keys/nodekey"
)

// folderTimeout is how long a hung drive delays a command that can use another one. It allows for a disk that must spin up.
const folderTimeout = 10 * time.Second

// localNode is what the service's configuration says about this machine's node.
type localNode struct {
	dirs        []string
	nodeKeyFile string
	unreadable  error // why an environment file that exists says nothing
}

// findLocalNode reads the service's variables, which a systemd unit has, or else its environment file.
func findLocalNode(e env) (n localNode) {
	file := &envfile.File{}
	if path := first(e.get("OBJSTORE_ENV_FILE"), e.envFile); path != "" {
		if read, err := envfile.Read(path); err == nil {
			file = read
		} else if path != e.envFile || !errors.Is(err, fs.ErrNotExist) {
			n.unreadable = err
		}
	}
	get := func(name string) string { return first(parse.Trim(e.get(name)), file.Get(name)) }
	n.dirs = envfile.Words(get("OBJSTORE_DIRS"))
	n.nodeKeyFile = get(nodekey.Setting)
	return n
}

// folderInfo is what a folder says about its node, or its dev cluster.
type folderInfo struct {
	devcluster.Where
	dir      string
	certFile string
	noKey    error // why Where has no key; only a cluster's first node saves one
}

// read fails if dir gives neither a key nor an address.
func (n localNode) read(dir string) (folderInfo, error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return folderInfo{}, fmt.Errorf("--dir: %s is a file; use its folder, %s", dir, filepath.Dir(dir))
	}
	f := folderInfo{dir: dir}
	endpoints, unread := devcluster.ReadEndpoints(dir)
	w, err := withNodeKey(n, func() (*devcluster.Where, error) { return devcluster.ReadWhere(dir) })
	switch {
	case err == nil:
		f.Where = *w
	case unread != nil:
		return folderInfo{}, err
	default:
		f.Where = devcluster.Where{S3: []string{endpoints.S3}, Admin: []string{endpoints.Admin}, Pins: endpoints.Pins()}
		f.noKey = err
	}
	if isHTTPS(endpoints.Admin) {
		f.certFile = endpoints.CertFile
	}
	return f, nil
}

// withNodeKey opens a file that may be sealed. Such a file names its key file, but if it was copied from another node, only the
// service's setting is right. The setting then stays in force, because a command may go on to rewrite the file.
func withNodeKey[T any](n localNode, open func() (T, error)) (T, error) {
	v, err := open()
	if !errors.Is(err, pki.ErrNodeKey) || n.nodeKeyFile == "" || os.Getenv(nodekey.Setting) != "" {
		return v, err
	}
	if err := os.Setenv(nodekey.Setting, n.nodeKeyFile); err != nil {
		return v, err
	}
	return open()
}

// readAny returns the first data folder with a key and an address, or else the first with either.
// Its result is empty on a machine without a node.
func (n localNode) readAny() (found folderInfo) {
	if len(n.dirs) == 0 {
		return folderInfo{noKey: n.unreadable}
	}
	var failed error
	for _, dir := range n.dirs {
		f, err := n.readInTime(dir)
		switch {
		case err != nil:
			failed = cmp.Or(failed, err)
		case f.noKey == nil && len(f.Admin) > 0:
			return f
		case found.dir == "":
			found = f
		}
	}
	if found.dir == "" {
		found.noKey = failed
	}
	return found
}

func (n localNode) readInTime(dir string) (folderInfo, error) {
	type result struct {
		folder folderInfo
		err    error
	}
	done := make(chan result, 1)
	go func() { // on a hung drive, it ends with the process
		f, err := n.read(dir)
		done <- result{f, err}
	}()
	select {
	case r := <-done:
		return r.folder, r.err
	case <-time.After(folderTimeout):
		return folderInfo{}, fmt.Errorf("reading %s timed out after %s", dir, folderTimeout)
	}
}
