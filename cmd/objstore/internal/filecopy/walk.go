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
	"syscall"
	"unicode/utf8"
)

const maxKeyBytes = 1024

var errNotRegular = errors.New("it is not a regular file")

// walker finds the files to upload. It reads folders in pages, so their size does not matter.
type walker struct {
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
	w := &walker{run: r}
	w.visit(ctx, r.local, key, nil)
	w.flush(ctx)
	return nil
}

// visit uploads a file or a folder. parents are the folders that led to it.
func (w *walker) visit(ctx context.Context, path, key string, parents []fs.FileInfo) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		if _, notLink := os.Readlink(path); notLink == nil {
			err = fmt.Errorf("%w; --no-follow-symlinks leaves links out", err)
		}
	case !utf8.ValidString(key) || len(key) > maxKeyBytes:
		err = fmt.Errorf("a key must be UTF-8 and have at most %d bytes; rename it", maxKeyBytes)
	case info.Mode().IsRegular():
		w.add(ctx, source{path: path, key: key, size: info.Size()})
	case !info.IsDir():
		err = errNotRegular
	case slices.ContainsFunc(parents, func(p fs.FileInfo) bool { return os.SameFile(p, info) }):
		err = errors.New("it links to a folder that contains it; --no-follow-symlinks leaves links out")
	default:
		err = w.visitFolder(ctx, asFolder(path), asFolder(key), append(parents, info))
	}
	if err != nil {
		w.fail(ctx, path, err)
	}
}

func (w *walker) visitFolder(ctx context.Context, path, prefix string, parents []fs.FileInfo) error {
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
			if isLeftover(e) || (w.SkipSymlinks && e.Type() == fs.ModeSymlink) {
				continue
			}
			empty = false
			w.visit(ctx, path+e.Name(), prefix+e.Name(), parents)
		}
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if empty && prefix != "" {
		w.add(ctx, source{path: path, key: prefix})
	}
	return nil
}

func (w *walker) add(ctx context.Context, s source) {
	w.report.foundBytes.Add(s.size)
	if len(w.pending) == batchEntries {
		w.startPending(ctx)
	}
	w.pending = append(w.pending, s)
}

func (w *walker) flush(ctx context.Context) {
	w.report.walked.Store(true)
	w.startPending(ctx)
}

// startPending looks up the pending files' keys together, and starts their uploads.
func (w *walker) startPending(ctx context.Context) {
	var keys []string
	for _, s := range w.pending {
		keys = append(keys, s.key)
	}
	found := w.store.headBatch(ctx, keys)
	for i, s := range w.pending {
		if found != nil {
			s.found = &found[i]
		}
		w.start(w.width(s.size), func() {
			if isFolder(s.key) {
				w.uploadMarker(ctx, s)
				return
			}
			w.copyFile(ctx, s.path, s.size, func(int) (outcome, error) { return w.uploadFile(ctx, s) })
		})
	}
	w.pending = w.pending[:0]
}
