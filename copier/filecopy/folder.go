package filecopy

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
)

// tree is the destination of a download. It enters no symbolic link. Every access also goes through
// an os.Root, so not even a link that appears meanwhile leads outside it.
//
// A name is durable only once its folder is synced, and one sync for each file would double the cost
// of small files. A listing has all keys of a folder in a row. So the tree holds only the folders that
// lead to the current key, and a folder is synced when the listing and its last job have left it.
type tree struct {
	root        *os.Root
	sweepLimit  int64        // entries of a folder that are searched for leftovers
	fail        func(error)  // is told of a failed sync
	open        []*folder    // from the root down; only the listing's goroutine uses it
	linked      atomic.Int64 // keys that are left to inspectLinks
	ignoresCase bool
}

type folder struct {
	tree    *tree
	path    string // "" for the root; otherwise it ends with a slash
	created bool   // by this run
	users   atomic.Int64
	claimed map[string]string // see claim; only the listing's goroutine uses it
}

func openTree(dir string, sweepLimit int64, fail func(error)) (*tree, error) {
	if err := makeDurableFolder(dir); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(cmp.Or(dir, "."))
	if err != nil {
		return nil, err
	}
	t := &tree{root: root, sweepLimit: sweepLimit, fail: fail}
	if err := t.push("", false); err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return t, nil
}

// makeDurableFolder is os.MkdirAll, but syncs the parent of each new folder. "" is the current one.
func makeDurableFolder(dir string) error {
	if dir == "" {
		return nil
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent, _ := filepath.Split(strings.TrimRight(dir, "/"))
	if err := makeDurableFolder(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o777); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncFolder(os.Open(parent + "."))
}

func syncFolder(dir *os.File, err error) error {
	if err != nil {
		return err
	}
	if err = dir.Sync(); errors.Is(err, syscall.EINVAL) { // some network file systems have no such call
		err = nil
	}
	return errors.Join(err, dir.Close())
}

// enter returns the folder with this path, which it creates if necessary.
func (t *tree) enter(path string) (*folder, error) {
	for {
		last := t.open[len(t.open)-1]
		below, inside := strings.CutPrefix(path, last.path)
		if !inside {
			last.release()
			t.open = t.open[:len(t.open)-1]
			continue
		}
		if below == "" {
			return last, nil
		}
		name, _, _ := strings.Cut(below, "/")
		if err := last.claim(name); err != nil {
			return nil, err
		}
		err := t.root.Mkdir(last.path+name, 0o777)
		created := err == nil
		if errors.Is(err, fs.ErrExist) {
			err = t.checkFolder(last.path + name)
		}
		if err == nil {
			err = t.push(last.path+name+"/", created)
		}
		if err != nil {
			return nil, err
		}
	}
}

func (t *tree) checkFolder(path string) error {
	info, err := t.root.Lstat(path)
	switch {
	case err != nil || info.IsDir():
		return err
	case info.Mode().Type() == fs.ModeSymlink:
		return errLinked
	}
	return inTheWay(path, "folder")
}

func (t *tree) push(path string, created bool) error {
	f := &folder{tree: t, path: path, created: created}
	if !created {
		if err := f.sweep(); err != nil {
			return err
		}
	}
	f.users.Add(1)
	t.open = append(t.open, f)
	return nil
}

func (f *folder) open() (*os.File, error) {
	return f.tree.root.OpenFile(f.path+".", os.O_RDONLY|syscall.O_DIRECTORY, 0)
}

// sweep removes the partial files of killed runs. It fails only if the folder cannot be opened.
func (f *folder) sweep() error {
	dir, err := f.open()
	if err != nil {
		return err
	}
	for seen := int64(0); err == nil && seen < f.tree.sweepLimit; seen += batchEntries {
		var names []string
		names, err = dir.Readdirnames(batchEntries)
		for _, name := range names {
			if partialName.MatchString(name) {
				removeUnlocked(f.tree.root, f.path+name)
			}
		}
	}
	return dir.Close()
}

func (f *folder) release() {
	if f.users.Add(-1) > 0 {
		return
	}
	if err := syncFolder(f.open()); err != nil {
		f.tree.fail(fmt.Errorf("the copies may not be durable: %w", err))
	}
}

// close is called when all jobs have ended.
func (t *tree) close() {
	for _, f := range t.open {
		f.release()
	}
	_ = t.root.Close() // nothing was written to this descriptor
}
