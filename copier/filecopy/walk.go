package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"
)

const maxKeyBytes = 1024

var errNotRegular = errors.New("it is not a regular file")

// walker finds the files to upload. It reads folders in pages, so their size does not matter.
type walker struct {
	*run
	root    string // the part of each path that no pattern has to match
	found   func(source)
	failed  func(path string, err error)
	leftOut *leftOut

	// The check of the patterns sets these two.
	only   string            // The walk needs only the paths that start with it below root.
	passed func(path string) // It gets each excluded path.
}

// uploader turns a walk into jobs.
type uploader struct {
	*run
	pending []source // at most batchEntries
}

func (r *run) uploadAll(ctx context.Context) error {
	info, err := os.Stat(r.local)
	key := r.key
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %q", ErrNoSource, r.local)
	case err != nil:
		return err
	case info.IsDir() && !r.Recursive:
		return ErrFolder
	case !info.IsDir() && isFolder(key):
		key += filepath.Base(r.local)
	}
	root, _ := filepath.Split(r.local)
	prefix, _ := filepath.Split(key)
	if info.IsDir() {
		root, prefix = asFolder(r.local), asFolder(key)
	}
	if err := r.useExclusions(ctx, root, prefix, r.listFiles(root)); err != nil {
		return err
	}
	r.countAhead(ctx, func(ctx context.Context) (*tally, error) {
		total := &tally{}
		count := func(s source) {
			if !isFolder(s.key) {
				total.add(s.size)
			}
		}
		walker{run: r, root: root, found: count, failed: func(string, error) {}, leftOut: &leftOut{}}.visit(ctx, r.local, key, nil)
		return total, ctx.Err()
	})
	u := &uploader{run: r}
	add := func(s source) { u.add(ctx, s) }
	fail := func(path string, err error) { r.fail(ctx, path, err) }
	walker{run: r, root: root, found: add, failed: fail, leftOut: &r.report.leftOut}.visit(ctx, r.local, key, nil)
	u.startPending(ctx)
	return nil
}

// visit walks a file or a folder. parents are the folders that led to it.
func (w walker) visit(ctx context.Context, path, key string, parents []fs.FileInfo) {
	info, err := os.Stat(path)
	isDir := err == nil && info.IsDir()
	loops := isDir && slices.ContainsFunc(parents, func(p fs.FileInfo) bool { return os.SameFile(p, info) })
	switch {
	case isDir && w.excluded.MatchFolder(asFolder(path)[len(w.root):]),
		(!isDir || loops) && w.excluded.Match(path[len(w.root):]):
		w.leftOut.excluded.Add(1)
		if w.passed != nil && isDir {
			w.passed(asFolder(path))
		} else if w.passed != nil {
			w.passed(path)
		}
		return
	case err != nil:
		if _, notLink := os.Readlink(path); notLink == nil {
			err = fmt.Errorf("%w; leave the link out with --exclude", err)
		}
	case !utf8.ValidString(key) || len(key) > maxKeyBytes:
		err = fmt.Errorf("a key must be UTF-8 and have at most %d bytes; rename it", maxKeyBytes)
	case info.Mode().IsRegular():
		w.found(source{path: path, key: key, size: info.Size()})
	case !isDir:
		err = fmt.Errorf("%w; leave it out with --exclude", errNotRegular)
	case loops:
		err = errors.New("it links to a folder that contains it; leave the link out with --exclude")
	default:
		err = w.visitFolder(ctx, asFolder(path), asFolder(key), append(parents, info))
	}
	if err != nil {
		w.failed(path, err)
	}
}

func (w walker) visitFolder(ctx context.Context, path, prefix string, parents []fs.FileInfo) error {
	dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // only read
	empty := true
	for err == nil && ctx.Err() == nil {
		var entries []fs.DirEntry
		entries, err = dir.ReadDir(batchEntries)
		for _, e := range entries {
			if w.SkipSymlinks && e.Type() == fs.ModeSymlink {
				w.leftOut.links.Add(1)
			} else if !isLeftover(e) {
				empty = false
				if below := path[len(w.root):] + e.Name(); strings.HasPrefix(below, w.only) || strings.HasPrefix(w.only, below+"/") {
					w.visit(ctx, path+e.Name(), prefix+e.Name(), parents)
				}
			}
		}
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if empty && prefix != "" && !w.excluded.Match(path[len(w.root):]) {
		w.found(source{path: path, key: prefix})
	}
	return nil
}

func (u *uploader) add(ctx context.Context, s source) {
	if len(u.pending) == batchEntries {
		u.startPending(ctx)
	}
	u.pending = append(u.pending, s)
}

// startPending looks up the pending files' keys together, and starts their uploads.
func (u *uploader) startPending(ctx context.Context) {
	var keys []string
	for _, s := range u.pending {
		keys = append(keys, s.key)
	}
	found := u.store.headBatch(ctx, keys)
	for i, s := range u.pending {
		if found != nil {
			s.found = &found[i]
		}
		u.start(u.width(s.size), func() {
			if isFolder(s.key) {
				u.uploadMarker(ctx, s)
				return
			}
			u.copyFile(ctx, s.path, s.size, func(int) (outcome, error) { return u.uploadFile(ctx, s) })
		})
	}
	u.pending = u.pending[:0]
}
