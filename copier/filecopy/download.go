package filecopy

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"slices"

	"objstore/client"
	"objstore/internal/base/parallel"
)

var errDamaged = errors.New("the received bytes do not have the object's checksum, and were discarded; " +
	"if this repeats, check the network and any proxy")

// target is an object, and the file that it becomes.
type target struct {
	object
	folder *folder
	name   string
}

// existing describes what has the target's name, or returns nil.
func (t target) existing() fs.FileInfo {
	if t.folder.created {
		return nil
	}
	info, _ := t.folder.tree.root.Lstat(t.folder.path + t.name) // a write reports the error
	return info
}

// mayBeEqual reports whether there is a file of the object's size.
func (t target) mayBeEqual() bool {
	info := t.existing()
	return info != nil && info.Mode().IsRegular() && info.Size() == t.size
}

// deferLink reports whether the target is a symbolic link, and leaves it to inspectLinks if so.
func (t target) deferLink() bool {
	info := t.existing()
	if info == nil || info.Mode().Type() != fs.ModeSymlink {
		return false
	}
	t.folder.tree.linked.Add(1)
	return true
}

func (r *run) isUpToDate(ctx context.Context, t target) bool {
	return t.mayBeEqual() && r.hasEqualFile(ctx, t.object, t.folder.tree.root.OpenFile, t.folder.path+t.name)
}

// hasEqualFile also syncs the file, which another program may have just written.
func (r *run) hasEqualFile(ctx context.Context, o object, open opener, name string) bool {
	f, err := openLocal(open, name)
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // only read
	return r.provenEqual(ctx, o, f) && f.Sync() == nil
}

// download copies one object with requests of its own.
func (r *run) download(ctx context.Context, t target) {
	key := t.key
	r.copyFile(ctx, r.url(key), t.size, func(attempt int) (result outcome, err error) {
		if attempt > 0 || t.header == nil {
			if t.object, err = r.store.head(ctx, key, "", 0); err != nil {
				return 0, err
			}
		}
		if r.isUpToDate(ctx, t) {
			return skipped, nil
		}
		err = t.write(func(f *partial) (err error) {
			result, err = verified(r.fill(ctx, t.object, f))
			return err
		})
		return result, err
	})
}

func verified(v verdict, err error) (outcome, error) {
	switch {
	case err != nil:
		return 0, err
	case v == different:
		return 0, errDamaged
	case v == unknown:
		return unverified, nil
	}
	return copied, nil
}

// fill writes an object to f. A CRC is computed as the ranges arrive; for any other checksum, the
// file is read back.
func (r *run) fill(ctx context.Context, o object, f *partial) (verdict, error) {
	if err := f.reserve(o.size, o.checksum.isCRC()); err != nil {
		return unknown, err
	}
	crcs := newCRCVerifier(o)
	err := r.readRanges(ctx, o, func(_ context.Context, i int, p []byte) error {
		crcs.addRange(i, p)
		return f.writeRange(p, int64(i)*rangeBytes)
	})
	switch {
	case err != nil:
		return unknown, err
	case o.checksum.isCRC():
		return crcs.verdict(), nil
	}
	return r.compare(ctx, o, f, toVerify)
}

// readRanges lends each range of an object to use. The reads start in order, and run concurrently.
// Each requires the ETag, so two versions never mix.
func (r *run) readRanges(ctx context.Context, o object, use func(ctx context.Context, i int, p []byte) error) error {
	cut := pieces{o.size, rangeBytes}
	return each(ctx, cut.count(), r.width(o.size), func(ctx context.Context, i int) error {
		offset, n := cut.at(i)
		return r.withBuffer(ctx, n, func(b *buffer) error {
			var got client.Result
			err := r.transfer(ctx, b.client, func(c *client.Client) (_ client.Result, err error) {
				got, err = c.GetVersion(ctx, r.bucket, o.key, client.Version{ETag: o.etag}, b.Buffer, offset, n)
				return got, err
			})
			if err != nil {
				return err
			}
			if got.ETag != o.etag || got.Bytes != n {
				return errChanged
			}
			return use(ctx, i, b.Bytes()[:n])
		})
	})
}

// withoutEqual skips the objects whose files are equal, and returns the others.
func (r *run) withoutEqual(ctx context.Context, batch []target, width int) []target {
	if !slices.ContainsFunc(batch, target.mayBeEqual) {
		return batch
	}
	var keys []string
	for _, t := range batch {
		keys = append(keys, t.key)
	}
	found := r.store.headBatch(ctx, keys)
	return remaining(batch, width, func(i int, t target) bool {
		if found != nil && found[i].Err == nil {
			t.object = objectOf(t.key, found[i])
		}
		if !r.isUpToDate(ctx, t) {
			return false
		}
		r.report.count(skipped, t.size)
		return true
	})
}

// remaining returns the targets that finish reports as not done.
func remaining(batch []target, width int, finish func(int, target) bool) (rest []target) {
	done := make([]bool, len(batch))
	parallel.For(len(batch), width, func(i int) { done[i] = finish(i, batch[i]) })
	for i, t := range batch {
		if !done[i] {
			rest = append(rest, t)
		}
	}
	return rest
}

// downloadBatch reads small objects with one request. Whatever fails is then copied alone, which
// retries it and reports its own error. One unreadable object thus does not fail its neighbours.
func (r *run) downloadBatch(ctx context.Context, batch []target, room int64, width int) {
	if len(batch) == 0 {
		return
	}
	entries := make([]client.BatchEntry, len(batch))
	for i, t := range batch {
		entries[i] = client.BatchEntry{Key: t.key, Version: client.Version{ETag: t.etag}}
	}
	_ = r.withBuffer(ctx, room, func(b *buffer) error {
		var results []client.BatchResult
		err := r.transferOnce(b.client, func(c *client.Client) (moved client.Result, err error) {
			results, moved, err = c.WithHeader(checksumMode, "ENABLED").GetBatch(ctx, r.bucket, entries, b.Buffer)
			return moved, err
		})
		if err != nil {
			return err
		}
		batch = remaining(batch, width, func(i int, t target) bool {
			got := results[i]
			return got.Err == nil && ctx.Err() == nil && r.save(ctx, t, objectOf(t.key, got), b.Bytes()[got.At:][:got.Length])
		})
		return nil
	})
	parallel.For(len(batch), width, func(i int) { r.download(ctx, batch[i]) })
}

// save verifies and writes the body of a batch's entry, and reports whether it succeeded.
func (r *run) save(ctx context.Context, t target, o object, body []byte) bool {
	result, err := verified(r.compare(ctx, o, bytes.NewReader(body), toVerify))
	if err != nil || t.write(func(f *partial) error { return f.writeRange(body, 0) }) != nil {
		return false
	}
	r.report.count(result, o.size)
	return true
}
