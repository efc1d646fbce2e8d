package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"

	"objstore/internal/edge/batchget"
)

const (
	smallBytes = 1 << 20 // objects up to this size are read in batches
	batchBytes = 8 << 20
	batchWidth = 8 // files of a batch that are written at once
)

// checkPath accepts only keys that are clean relative paths, so two keys never name one file.
func checkPath(name string) error {
	if !fs.ValidPath(name) || name == "." || partialName.MatchString(path.Base(name)) {
		return errors.New(`the key has an empty, ".", ".." or reserved element; copy it alone, and name the file`)
	}
	return nil
}

func (r *run) downloadAll(ctx context.Context) error {
	if isFolder(r.key) && !r.Recursive {
		return ErrFolder
	}
	if r.Recursive {
		if found, err := r.downloadFolder(ctx, asFolder(r.key)); found || err != nil {
			return err
		}
	}
	if !isFolder(r.key) {
		o, err := r.store.head(ctx, r.key, "", 0)
		if err == nil {
			return r.downloadSingle(ctx, o)
		}
		if status(err) != http.StatusNotFound {
			return fmt.Errorf("%q: %s", r.url(r.key), describe(err))
		}
		if page, _, _ := r.store.list(ctx, asFolder(r.key), ""); len(page) > 0 {
			return ErrFolder
		}
	}
	if strings.Contains(r.key, "*") {
		return fmt.Errorf("%w: %q; * is no wildcard, so copy the folder with -r", ErrNoSource, r.url(r.key))
	}
	return fmt.Errorf("%w: %q", ErrNoSource, r.url(r.key))
}

func (r *run) downloadSingle(ctx context.Context, o object) error {
	dir, name := filepath.Split(r.local)
	if info, err := os.Stat(r.local); name == "" || (err == nil && info.IsDir()) {
		dir, name = r.local, path.Base(o.key)
		if err := checkPath(name); err != nil {
			return err
		}
	} else if resolved, err := filepath.EvalSymlinks(r.local); err == nil { // the user chose it, not a key
		dir, name = filepath.Split(resolved)
	}
	// Searching a huge folder for leftovers must not cost much more than the copy.
	t, err := openTree(dir, 10_000+o.size>>10, r.stop)
	if err != nil {
		return err
	}
	defer t.close()
	r.report.foundBytes.Add(o.size)
	r.report.walked.Store(true)
	r.download(ctx, target{object: o, folder: t.open[0], name: name})
	return nil
}

// lister turns a listing into jobs.
type lister struct {
	*run
	tree         *tree
	pending      []target // small objects
	pendingBytes int64
}

// downloadFolder creates nothing unless the prefix has an object, or is a whole bucket.
func (r *run) downloadFolder(ctx context.Context, prefix string) (found bool, err error) {
	l := &lister{run: r}
	defer l.finish(ctx)
	for token, more := "", true; more; more = token != "" {
		var page []object
		if page, token, err = r.store.list(ctx, prefix, token); err != nil {
			return false, fmt.Errorf("list %q: %s", r.url(prefix), describe(err))
		}
		if l.tree == nil && (len(page) > 0 || prefix == "") {
			if l.tree, err = openTree(r.local, math.MaxInt64, r.stop); err != nil {
				return false, err
			}
		}
		for _, o := range page {
			r.report.foundBytes.Add(o.size)
		}
		r.report.walked.Store(token == "")
		for _, o := range page {
			if err := l.add(ctx, o, o.key[len(prefix):]); err != nil {
				r.fail(ctx, r.url(o.key), err)
			}
		}
	}
	return l.tree != nil, nil
}

// add queues an object for a path within the tree.
func (l *lister) add(ctx context.Context, o object, relative string) error {
	if isFolder(relative) && o.size > 0 {
		return errors.New("the key names a folder, but the object has data; read it with aws s3api get-object")
	}
	if relative == "" || ctx.Err() != nil {
		return nil
	}
	if err := checkPath(strings.TrimSuffix(relative, "/")); err != nil {
		return err
	}
	dir, name := path.Split(relative)
	f, err := l.tree.enter(dir)
	if err != nil || name == "" {
		return err
	}
	f.users.Add(1)
	t := target{object: o, folder: f, name: name}
	if o.size > smallBytes || !l.store.objstore {
		l.start(l.width(o.size), func() {
			defer f.release()
			l.download(ctx, t)
		})
		return nil
	}
	room := o.size + batchget.Alignment
	if len(l.pending) == batchEntries || l.pendingBytes+room > batchBytes {
		l.startPending(ctx)
	}
	l.pending = append(l.pending, t)
	l.pendingBytes += room
	return nil
}

func (l *lister) startPending(ctx context.Context) {
	batch, room := l.pending, l.pendingBytes
	l.pending, l.pendingBytes = nil, 0
	width := min(batchWidth, l.Concurrency)
	l.start(width, func() {
		l.downloadBatch(ctx, l.withoutEqual(ctx, batch, width), room, width)
		for _, t := range batch {
			t.folder.release()
		}
	})
}

func (l *lister) finish(ctx context.Context) {
	if l.tree != nil {
		l.startPending(ctx)
		l.wait()
		l.tree.close()
	}
}
