package filecopy

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"objstore/copier/exclude"
)

// errFound ends a listing early.
var errFound = errors.New("found")

// useExclusions sets r.excluded for the paths below a local folder and a prefix of keys, and checks
// the patterns against the source's paths, which list visits.
func (r *run) useExclusions(ctx context.Context, folder, prefix string, list func(context.Context, string, func(string) bool) error) error {
	names := localNames(folder)
	if r.upload {
		names = append(names, r.url(prefix))
	} else {
		names = append([]string{r.url(prefix), r.bucket + "/" + prefix, prefix}, names...)
	}
	r.excluded = exclude.New(r.Exclude, exclude.Source{Names: names, List: list})
	if err := exclude.Check(ctx, r.Exclude, r.excluded); err != nil {
		return err
	}
	return r.excluded.CheckDepth(ctx)
}

// localNames returns the ways to write a folder, the absolute one first.
func localNames(folder string) []string {
	absolute, _ := filepath.Abs(folder) // A name that cannot be found out is one that the user did not type.
	resolved, _ := filepath.EvalSymlinks(absolute)
	current, _ := os.Getwd()
	relative, _ := filepath.Rel(current, absolute)
	return []string{asFolder(absolute), asFolder(resolved), asFolder(relative), asFolder(folder)}
}

// listFiles returns the listing of the files that an upload has below root.
func (r *run) listFiles(root string) func(context.Context, string, func(string) bool) error {
	return func(outer context.Context, prefix string, visit func(string) bool) error {
		ctx, stop := context.WithCancel(outer)
		defer stop()
		see := func(path string) {
			if len(path) > len(root) && ctx.Err() == nil && !visit(path[len(root):]) {
				stop()
			}
		}
		found := func(s source) { see(s.path) }
		failed := func(path string, _ error) { see(path) } // The upload reports the error.
		walker{run: r, root: root, only: prefix, found: found, failed: failed, passed: see, leftOut: &leftOut{}}.visit(ctx, r.local, r.key, nil)
		return outer.Err()
	}
}

// listKeys returns the listing of the keys in a folder.
func (r *run) listKeys(folder string) func(context.Context, string, func(string) bool) error {
	return func(ctx context.Context, prefix string, visit func(string) bool) error {
		if len(folder+prefix) > maxKeyBytes {
			return nil
		}
		err := r.store.eachPage(ctx, folder+prefix, "", func(page []object, _ string) error {
			for _, o := range page {
				if !visit(o.key[len(folder):]) {
					return errFound
				}
			}
			return nil
		})
		if errors.Is(err, errFound) {
			return nil
		}
		return err
	}
}
