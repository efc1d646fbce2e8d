package filecopy

import (
	"context"
	"encoding/base64"
	"errors"
	"io/fs"
	"mime"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/minio/minio-go/v7"

	"objstore/client"
)

const uploadChecksum = minio.ChecksumCRC64NVME

// source is a file or an empty folder to upload.
type source struct {
	path, key string
	size      int64               // when it was found
	found     *client.BatchResult // for its key; nil if that was not looked up
}

// localFile is a regular file that must not change while it is read.
type localFile struct {
	*os.File
	info fs.FileInfo
}

// opener is os.OpenFile, or that method of an os.Root.
type opener func(string, int, fs.FileMode) (*os.File, error)

// openLocal does not wait if the file has become a named pipe.
func openLocal(open opener, name string) (localFile, error) {
	f, err := open(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return localFile{}, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errNotRegular
	}
	if err != nil {
		return localFile{}, errors.Join(err, f.Close())
	}
	return localFile{f, info}, nil
}

// checkUnchanged uses the change time, which a writer cannot set back.
func (f localFile) checkUnchanged() error {
	now, err := f.Stat()
	if err != nil {
		return err
	}
	beyond, _ := f.ReadAt(make([]byte, 1), f.info.Size()) // the size may be cached, or made up as in /proc
	if beyond > 0 || now.Size() != f.info.Size() || now.Sys().(*syscall.Stat_t).Ctim != f.info.Sys().(*syscall.Stat_t).Ctim {
		return errChanged
	}
	return nil
}

// read fills p with bytes that the file had when it was opened.
func (f localFile) read(p []byte, offset int64) error {
	if err := readAt(f, p, offset); err != nil {
		return err
	}
	return f.checkUnchanged()
}

// provenEqual is false after any error. The copy then reports that, if it matters.
func (r *run) provenEqual(ctx context.Context, o object, f localFile) bool {
	if o.size != f.info.Size() {
		return false
	}
	v, err := r.compare(ctx, o, f, toSkip)
	return err == nil && v == equal && f.checkUnchanged() == nil
}

// existing returns the object that an upload would replace, if there is one that the user may read.
func (r *run) existing(ctx context.Context, s source) (object, bool) {
	if s.found != nil && !transient(s.found.Err) {
		return objectOf(s.key, *s.found), s.found.Err == nil
	}
	o, err := r.store.head(ctx, s.key, "", 0)
	return o, err == nil
}

func (r *run) uploadFile(ctx context.Context, s source) (outcome, error) {
	f, err := openLocal(os.OpenFile, s.path)
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // only read
	o, exists := r.existing(ctx, s)
	if exists && r.provenEqual(ctx, o, f) && r.keeps(ctx, s, o) {
		return skipped, nil
	}
	size := f.info.Size()
	if r.DryRun != nil {
		r.plan(s.path, r.url(s.key), size, exists)
		return copied, nil
	}
	if size > pieceBytes {
		return copied, r.uploadParts(ctx, s.key, f)
	}
	return copied, r.withBuffer(ctx, size, func(b *buffer) error {
		if err := f.read(b.Bytes()[:size], 0); err != nil {
			return err
		}
		return r.put(ctx, s, b, int(size))
	})
}

// uploadMarker stores an empty folder as an empty object whose key ends with a slash.
func (r *run) uploadMarker(ctx context.Context, s source) {
	if o, ok := r.existing(ctx, s); r.DryRun != nil || (ok && (o.size > 0 || r.keeps(ctx, s, o))) {
		return
	}
	if err := r.withBuffer(ctx, 0, func(b *buffer) error { return r.put(ctx, s, b, 0) }); err != nil {
		r.fail(ctx, s.path, err)
	}
}

func (r *run) put(ctx context.Context, s source, b *buffer, n int) error {
	c := r.withMD5(withContentType(b.client, s.path), b.Bytes()[:n])
	return r.transfer(ctx, c, func(c *client.Client) (client.Result, error) {
		return c.Put(ctx, r.bucket, s.key, b.Buffer, n)
	})
}

// withMD5 has another store verify a body even if it ignores the client's CRC.
func (r *run) withMD5(c *client.Client, body []byte) *client.Client {
	if r.store.objstore {
		return c
	}
	return c.WithHeader("content-md5", base64.StdEncoding.EncodeToString(sumOf(minio.ChecksumMD5, body)))
}

func withContentType(c *client.Client, path string) *client.Client {
	kind, _, _ := strings.Cut(mime.TypeByExtension(filepath.Ext(path)), ";") // the charset is a guess
	if kind == "" {
		return c
	}
	return c.WithHeader("content-type", kind)
}
