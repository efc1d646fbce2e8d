package filecopy

import (
	"cmp"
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

// checkKey decides whether an object can be part of a tree, at a path below it.
func checkKey(o object, relative string) error {
	switch {
	case isFolder(relative) && o.size > 0:
		return errors.New("the key names a folder, but the object has data; read it with aws s3api get-object")
	case relative == "":
		return nil
	}
	return checkPath(strings.TrimSuffix(relative, "/"))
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
	prefix, base := path.Split(o.key)
	dir, name := filepath.Split(r.local)
	info, err := os.Stat(r.local)
	intoFolder := name == "" || (err == nil && info.IsDir())
	if intoFolder {
		dir, name = asFolder(r.local), base
	}
	list := func(_ context.Context, _ string, visit func(string) bool) error {
		visit(base)
		return nil
	}
	if err := r.useExclusions(ctx, dir, prefix, list); err != nil {
		return err
	}
	if r.excluded.Match(base) {
		r.report.excluded.Add(1)
		return nil
	}
	r.report.total.Store(&tally{1, o.size})
	if r.stream != nil {
		r.downloadStream(ctx, o)
		return nil
	}
	if r.toStream() && r.DryRun != nil {
		r.plan(r.url(o.key), r.local, o.size, false)
		r.report.count(copied, o.size)
		return nil
	}
	if err := checkPath(name); err != nil && intoFolder {
		return err
	}
	p, err := inspect(dir, name)
	if err != nil {
		return err
	}
	if r.DryRun != nil || p.link != "" {
		r.inspectObject(ctx, o, p)
		return nil
	}
	// Searching a huge folder for leftovers must not cost much more than the copy.
	t, err := openTree(dir, 10_000+o.size>>10, r.stop)
	if err != nil {
		return err
	}
	defer t.close()
	r.download(ctx, target{object: o, folder: t.open[0], name: name})
	return nil
}

// lister turns a listing into jobs.
type lister struct {
	*run
	tree         *tree // nil in a dry run, which uses the inspector instead
	inspector    inspector
	pending      []target // small objects
	pendingBytes int64
}

// downloadFolder creates nothing unless the prefix has an object, or is a whole bucket.
func (r *run) downloadFolder(ctx context.Context, prefix string) (found bool, err error) {
	l := &lister{run: r, inspector: inspector{run: r}}
	err = r.store.eachPage(ctx, prefix, "", func(page []object, next string) (err error) {
		if !found && (len(page) > 0 || prefix == "") {
			found = true
			if err := r.useExclusions(ctx, r.local, prefix, r.listKeys(prefix)); err != nil {
				return err
			}
			r.countObjects(ctx, prefix, page, next)
			err = l.open()
		}
		for i := 0; i < len(page) && err == nil; i++ {
			l.visit(ctx, page[i], page[i].key[len(prefix):])
		}
		return cmp.Or(err, ctx.Err())
	})
	l.finish(ctx)
	if err == nil && l.tree != nil && l.tree.linked.Load() > 0 {
		err = r.inspectLinks(ctx, prefix, l.tree.linked.Load())
	}
	return found, err
}

// countObjects finds the total from a first page and the token of the next.
func (r *run) countObjects(ctx context.Context, prefix string, first []object, next string) {
	var total tally
	add := func(page []object, _ string) error {
		for _, o := range page {
			if !isFolder(o.key) && !r.excluded.Match(o.key[len(prefix):]) {
				total.add(o.size)
			}
		}
		return nil
	}
	_ = add(first, next)
	r.countAhead(ctx, func(ctx context.Context) (_ *tally, err error) {
		if next != "" {
			err = r.store.eachPage(ctx, prefix, next, add)
		}
		return &total, err
	})
}

func (l *lister) open() (err error) {
	if l.DryRun != nil {
		return nil
	}
	if l.tree, err = openTree(l.local, math.MaxInt64, l.stop); err == nil {
		l.tree.ignoresCase = ignoresCase(l.tree.root)
	}
	return err
}

func (l *lister) visit(ctx context.Context, o object, relative string) {
	if l.excluded.Match(relative) {
		l.report.excluded.Add(1)
		return
	}
	err := checkKey(o, relative)
	if err == nil && l.DryRun != nil {
		err = l.inspector.add(ctx, o, relative)
	} else if err == nil {
		err = l.add(ctx, o, relative)
	}
	if errors.Is(err, errLinked) {
		l.tree.linked.Add(1)
	} else if err != nil {
		l.fail(ctx, l.url(o.key), err)
	}
}

// add queues an object for a path within the tree.
func (l *lister) add(ctx context.Context, o object, relative string) error {
	if ctx.Err() != nil {
		return nil
	}
	dir, name := path.Split(relative)
	f, err := l.tree.enter(dir)
	if err != nil || name == "" {
		return err
	}
	if err := f.claim(name); err != nil {
		return err
	}
	f.users.Add(1)
	t := target{object: o, folder: f, name: name}
	if o.size > smallBytes || !l.store.objstore {
		l.start(l.width(o.size), func() {
			defer f.release()
			if !t.deferLink() {
				l.download(ctx, t)
			}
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
		files := remaining(batch, width, func(_ int, t target) bool { return t.deferLink() })
		l.downloadBatch(ctx, l.withoutEqual(ctx, files, width), room, width)
		for _, t := range batch {
			t.folder.release()
		}
	})
}

func (l *lister) finish(ctx context.Context) {
	l.inspector.flush(ctx)
	if l.tree != nil {
		l.startPending(ctx)
		l.jobs.Wait()
		l.tree.close()
	}
}
