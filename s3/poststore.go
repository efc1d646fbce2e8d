package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"io"
	"time"

	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
	"objstore/s3/internal/form"
)

const (
	// maxBufferedFile is the largest Form.MinSize for which the whole file is read into memory.
	maxBufferedFile = 256 << 10
	// abortTimeout bounds the removal of a failed form's multipart upload.
	abortTimeout = 30 * time.Second
)

// formUpload stores the file of a form.
//
// The engine must know a body's length in advance, but a file's length is known only at its end, because other fields
// may follow it. A small file is therefore buffered. A large one becomes a multipart upload of two parts: the bytes that
// the file must have at least are streamed, and the short remainder is buffered. Its ETag and checksum are those of a PUT.
type formUpload struct {
	form             *form.Form
	minSize, maxSize int64 // allowed by the policy

	put     object.PutRequest
	payload payload // has the digests, which see both parts
}

func (u *formUpload) store(q *request) (metadata.Version, error) {
	if err := u.prepare(q); err != nil {
		return metadata.Version{}, err
	}
	buffered := q.r.ContentLength
	if u.form.MinSize > maxBufferedFile {
		buffered -= u.form.MinSize
	}
	err := q.hold(2 * buffered) // the buffer is copied as it grows
	if err != nil {
		return metadata.Version{}, err
	}
	if u.form.MinSize > maxBufferedFile {
		return u.storeParts(q)
	}
	if u.put.Body, err = u.readRest(0); err != nil {
		return metadata.Version{}, err
	}
	if err := q.authorizeAgain(); err != nil {
		return metadata.Version{}, err
	}
	u.put.Body.Seal = u.payload.seal
	result, err := q.h.deps.Engine.Put(q.writeCtxAs(metadata.ChangePost), &u.put)
	return result.Version, err
}

// prepare reads the headers that the fields stand for.
func (u *formUpload) prepare(q *request) (err error) {
	u.put = object.PutRequest{Bucket: q.bucket, Key: q.key}
	if u.put.Headers, err = storedHeaders(q.r.Header); err != nil {
		return err
	}
	if u.put.Tags, u.put.Lock, err = q.newObjectAttributes(); err != nil {
		return err
	}
	p := &u.payload
	if p.promise, err = readPromise(q.r.Header); err != nil {
		return err
	}
	if err := p.readMD5(q.r.Header); err != nil {
		return err
	}
	if p.wantMD5 != nil || md5ETag(q.h.cfg.FastETag, u.form.MinSize) {
		p.md5 = md5.New()
	}
	asked, resolved, err := q.newEncryption()
	if err != nil {
		return err
	}
	u.put.Encryption = asked
	q.skipMD5(p, resolved.Mode)
	if p.algorithm != nil {
		p.sum = p.algorithm.create()
	}
	p.addDefaultChecksum(q.r.ContentLength) // the file is no larger
	return u.checkMaxSize(u.form.MinSize)
}

func (u *formUpload) checkMaxSize(size int64) error {
	if size > u.maxSize {
		return apierr.New(apierr.EntityTooLarge).With("ProposedSize", itoa(size)).With("MaxSizeAllowed", itoa(u.maxSize))
	}
	return nil
}

// readRest buffers the file from offset to its end, and checks the file's size.
func (u *formUpload) readRest(offset int64) (object.Body, error) {
	rest, err := io.ReadAll(u.form) // bounded: see Form.MinSize
	if err != nil {
		return object.Body{}, err
	}
	size := offset + int64(len(rest))
	if size < u.minSize {
		return object.Body{}, apierr.New(apierr.EntityTooSmall).With("ProposedSize", itoa(size)).With("MinSizeAllowed", itoa(u.minSize))
	}
	return object.Body{Reader: bytes.NewReader(rest), Length: int64(len(rest)), Digests: u.payload.digests()}, u.checkMaxSize(size)
}

func (u *formUpload) storeParts(q *request) (version metadata.Version, err error) {
	uploads := q.h.deps.Engine
	id, err := uploads.CreateUpload(q.ctx(), &object.CreateUploadRequest{Bucket: q.bucket, Key: q.key, Headers: u.put.Headers,
		Tags: u.put.Tags, Lock: u.put.Lock, Encryption: u.put.Encryption})
	if err != nil {
		return version, err
	}
	defer func() {
		if err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(q.ctx()), abortTimeout)
			defer cancel()
			_ = uploads.AbortUpload(ctx, q.bucket, q.key, id) // if this fails, ListMultipartUploads shows the upload
		}
	}()
	complete := object.CompleteRequest{Bucket: q.bucket, Key: q.key, UploadID: id, CustomerKey: u.put.Encryption.CustomerKey}
	putPart := func(body object.Body) error {
		// A random ETag makes Complete fail if someone else replaces the part.
		body.Seal = func() (object.Sealed, error) { return object.Sealed{ETag: etagOf(nil)}, nil }
		part, err := q.h.deps.Engine.PutPart(q.ctx(), &object.PutPartRequest{Bucket: q.bucket, Key: q.key, UploadID: id,
			Number: len(complete.Parts) + 1, Body: body, CustomerKey: complete.CustomerKey})
		complete.Parts = append(complete.Parts, metadata.CompletePart{Number: part.Number, ETag: part.ETag})
		return err
	}
	head := u.form.MinSize
	if err := putPart(object.Body{Reader: io.LimitReader(u.form, head), Length: head, Digests: u.payload.digests(), Interrupt: q.body.Interrupt}); err != nil {
		return version, err
	}
	rest, err := u.readRest(head)
	if err != nil {
		return version, err
	}
	if err := putPart(rest); err != nil {
		return version, err
	}
	complete.Seal = func(*metadata.Upload, []metadata.Part) (object.Sealed, error) { return u.payload.seal() }
	return uploads.Complete(q.writeCtxAs(metadata.ChangePost), &complete)
}
