package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"objstore/client"
	"objstore/internal/base/cli/terminal"
)

// errLinked means that a key's path leads through a symbolic link, so its file is only compared.
var errLinked = errors.New("the path has a symbolic link")

// place is what the destination has at the path of a key.
type place struct {
	path   string
	link   string // the first symbolic link on the path below the destination; "" if there is none
	exists bool
}

// inspect looks at a path below dir, which is "" or ends with a slash. It changes nothing, and fails
// if something other than a link is in the way. The path of a folder's marker ends with a slash.
func inspect(dir, relative string) (place, error) {
	p := place{path: dir + relative}
	for element := range strings.SplitAfterSeq(relative, "/") {
		if element == "" {
			break
		}
		name := dir + strings.TrimSuffix(element, "/")
		dir += element
		info, err := os.Lstat(name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return p, nil
		case err != nil:
			return p, err
		case info.Mode().Type() == fs.ModeSymlink:
			p.link = name
			return p, nil
		case isFolder(element) && !info.IsDir():
			return p, inTheWay(name, "folder")
		case !isFolder(element) && !info.Mode().IsRegular():
			return p, inTheWay(name, "regular file")
		}
	}
	p.exists = true
	return p, nil
}

func inTheWay(name, kind string) error {
	return fmt.Errorf("%q exists and is not a %s; leave the key out with --exclude, or copy elsewhere", name, kind)
}

// inspector compares objects with their places, and changes nothing.
type inspector struct {
	*run
	onlyLinks bool
	objects   []object // at most batchEntries
	places    []place
	added     int64
}

// inspectLinks lists a prefix again after the last write, for the keys whose paths have a link.
//
// With the link latest -> step-100, the keys latest/model and step-100/model name one file. So a
// download never writes through a link below its destination. It accepts such a key if the file
// behind the link is equal, as in a Hugging Face cache. That can be decided only at the end, because
// another key may yet replace the file. Listing again spares remembering those keys.
func (r *run) inspectLinks(ctx context.Context, prefix string, expected int64) error {
	in := &inspector{run: r, onlyLinks: true}
	err := r.store.eachPage(ctx, prefix, "", func(page []object, _ string) error {
		for _, o := range page {
			if relative := o.key[len(prefix):]; !r.excluded.Match(relative) && checkKey(o, relative) == nil {
				_ = in.add(ctx, o, relative) // the first pass has reported it, or the count falls short
			}
		}
		return nil
	})
	in.flush(ctx)
	if err == nil && in.added < expected {
		return errors.New("a symbolic link or its key changed during the copy; run the command again")
	}
	return err
}

func (in *inspector) add(ctx context.Context, o object, relative string) error {
	p, err := inspect(asFolder(in.local), relative)
	if err != nil || (in.onlyLinks && p.link == "") {
		return err
	}
	in.added++
	in.objects = append(in.objects, o)
	in.places = append(in.places, p)
	if len(in.objects) == batchEntries {
		in.flush(ctx)
	}
	return nil
}

// flush looks up the checksums together, and starts the comparisons.
func (in *inspector) flush(ctx context.Context) {
	var found []client.BatchResult
	if slices.ContainsFunc(in.places, func(p place) bool { return p.exists || p.link != "" }) {
		var keys []string
		for _, o := range in.objects {
			keys = append(keys, o.key)
		}
		found = in.store.headBatch(ctx, keys)
	}
	for i, o := range in.objects {
		if found != nil && found[i].Err == nil {
			o = objectOf(o.key, found[i])
		}
		p := in.places[i]
		in.start(in.width(o.size), func() { in.inspectObject(ctx, o, p) })
	}
	in.objects, in.places = in.objects[:0], in.places[:0]
}

// inspectObject records what becomes of an object whose file is behind a link, or of any in a dry run.
func (r *run) inspectObject(ctx context.Context, o object, p place) {
	info, err := os.Stat(p.path)
	switch {
	case ctx.Err() != nil:
	case isFolder(o.key) && (p.link == "" || (err == nil && info.IsDir())):
	case err == nil && info.Mode().IsRegular() && r.hasEqualFile(ctx, o, os.OpenFile, p.path):
		r.report.count(skipped, o.size)
	case p.link != "":
		r.fail(ctx, r.url(o.key), fmt.Errorf("%q is a symbolic link, and a download never writes through one; "+
			"remove the link, leave the key out with --exclude, or copy elsewhere", p.link))
	default:
		r.plan(r.url(o.key), p.path, o.size, p.exists)
		r.report.count(copied, o.size)
	}
}

// plan prints the line of a dry run, in the AWS CLI's form.
func (r *run) plan(from, to string, size int64, replaces bool) {
	verb, note := "download", ""
	if r.upload {
		verb = "upload"
	}
	if replaces {
		note = " (replaces it)"
	}
	r.report.plannedBytes.Add(size)
	line := fmt.Sprintf("(dryrun) %s: %s to %s%s\n", verb, terminal.Quote(from), terminal.Quote(to), note)
	if err := r.report.print(r.DryRun, line); err != nil {
		r.stop(err)
	}
}
