package object

import (
	"context"
	"hash"
	"io"

	"objstore/internal/oerr"
	"objstore/internal/sse"
	"objstore/metadata"
)

// Put stores an object: small bodies in the metadata row, others as a blob. Nothing is visible before the commit, and
// nothing of a put that failed stays visible.
func (e *Engine) Put(ctx context.Context, req *PutRequest) (PutResult, error) {
	const op = "object.put"
	if req.Body.Length < 0 || req.Body.Reader == nil {
		return PutResult{}, oerr.Errorf(op, oerr.InvalidArgument, "body of %d bytes: the length must be known", req.Body.Length)
	}
	if err := e.checkAttributes(ctx, req.Bucket, req.Tags, req.Lock); err != nil {
		return PutResult{}, err
	}
	if err := e.checkStatedTime(ctx, req.StatedTime); err != nil {
		return PutResult{}, err
	}
	enc, key, err := e.newObjectKey(ctx, req.Bucket, req.Encryption)
	if err != nil {
		return PutResult{}, err
	}
	v := metadata.Version{ID: e.d.NewID().WithTime(e.nowMS()), Key: req.Key, Size: req.Body.Length, Headers: req.Headers, Tags: req.Tags, Lock: req.Lock,
		Encryption: enc}
	cmd := &metadata.Command{Op: metadata.OpPut, Key: req.Key, Version: &v, Precondition: req.Precondition, StatedTime: req.StatedTime}
	if req.Body.Length <= e.cfg.MaxInline {
		return e.putInline(ctx, req, cmd, key)
	}
	b, err := e.bucket(ctx, req.Bucket)
	if err != nil {
		return PutResult{}, err
	}
	if err := e.checkPutQuota(ctx, req); err != nil {
		return PutResult{}, err
	}
	w, err := e.writeBlob(ctx, blobSpec{bucket: b.ID, key: req.Key, version: v.ID, secret: key}, &req.Body)
	if err != nil {
		return PutResult{}, err
	}
	stored := key.conceal(w.sealed, singlePartSuffix)
	v.ETag, v.Checksums = stored.ETag, stored.Checksums
	v.Parts = []metadata.Part{{Size: v.Size, Blob: &w.blob, Salt: w.spec.salt}}
	cmd.Epoch = w.blob.Epoch
	res, err := e.commitBlob(ctx, w, req.Bucket, cmd)
	if err != nil {
		return PutResult{}, err
	}
	return PutResult{Version: settled(v, res, w.sealed.Checksums)}, nil
}

// putInline stores a body that fits into the metadata row.
func (e *Engine) putInline(ctx context.Context, req *PutRequest, cmd *metadata.Command, key *objectKey) (PutResult, error) {
	body := make([]byte, req.Body.Length, cmd.Version.Encryption.StoredSize(req.Body.Length))
	if n, err := io.ReadFull(req.Body.Reader, body); err == io.EOF || err == io.ErrUnexpectedEOF {
		return PutResult{}, oerr.Errorf("object.body", oerr.InvalidArgument, "body ended after %d bytes, expected %d: %w", n, len(body), io.ErrUnexpectedEOF)
	} else if err != nil {
		return PutResult{}, err
	}
	if err := expectEOF(req.Body.Reader, req.Body.Length); err != nil {
		return PutResult{}, err
	}
	for _, h := range req.Body.Digests {
		h.Write(body)
	}
	sealed, err := seal(req.Body.Seal)
	if err != nil {
		return PutResult{}, err
	}
	v, stored := cmd.Version, key.conceal(sealed, singlePartSuffix)
	v.ETag, v.Checksums, v.Inline = stored.ETag, stored.Checksums, len(body) > 0
	if key != nil && v.Inline { // one segment, and the only body of this key
		body = key.Body(sse.Salt{}, v.Size).Seal(body[:0], body, 0)
	}
	cmd.Body = body
	cmd.Epoch = e.d.Cluster.View().Epoch
	res, err := e.command(ctx, req.Bucket, cmd)
	if err != nil {
		return PutResult{}, oerr.Wrap("object.put", err)
	}
	return PutResult{Version: settled(*v, res, sealed.Checksums)}, nil
}

// settled fills in what apply decided, and the checksums in plaintext.
func settled(v metadata.Version, res metadata.Result, sums []metadata.Checksum) metadata.Version {
	v.Checksums = sums
	v.Seq, v.ModTime, v.Versioned, v.Bucket = res.Seq, res.ModTime, res.Versioned, res.Bucket
	if !res.Version.IsZero() {
		v.ID = res.Version
	}
	return v
}

func seal(f func() (Sealed, error)) (Sealed, error) {
	if f == nil {
		return Sealed{}, nil
	}
	return f()
}

// commitBlob proposes the command that makes a written blob visible and settles the blob by the outcome.
func (e *Engine) commitBlob(ctx context.Context, w *written, bucket string, cmd *metadata.Command) (metadata.Result, error) {
	// By id: the shards' headers name the bucket by id, and orphan collection believes them.
	res, err := e.commandByID(ctx, w.spec.bucket, cmd)
	for range rebaseTries {
		if !oerr.Is(err, oerr.StaleEpoch) || !w.rebase(ctx) {
			break
		}
		cmd.Epoch = w.blob.Epoch
		res, err = e.commandByID(ctx, w.spec.bucket, cmd)
	}
	switch {
	case err == nil:
		w.committed()
		return res, nil
	case !refused(oerr.KindOf(err)):
		w.unknown() // it may have been committed, or may be yet: never abandon it
		return metadata.Result{}, oerr.Wrap("object.commit", err)
	}
	w.refused(err)
	switch oerr.KindOf(err) {
	case oerr.NoSuchBucket:
		if b, berr := e.sync(ctx); berr == nil && b.Buckets[bucket] != nil && b.Buckets[bucket].ID != w.spec.bucket {
			return metadata.Result{}, oerr.Errorf("object.commit", oerr.Unavailable, "bucket %q was removed and made again during the put", bucket)
		}
	case oerr.StaleEpoch, oerr.Abandoned:
		return metadata.Result{}, oerr.E("object.commit", oerr.Unavailable, err)
	}
	return metadata.Result{}, oerr.Wrap("object.commit", err)
}

// refused reports whether a command with this error has not been and will not be applied.
func refused(k oerr.Kind) bool {
	switch k {
	case oerr.InvalidArgument, oerr.NoSuchBucket, oerr.NoSuchKey, oerr.NoSuchVersion, oerr.NoSuchUpload, oerr.PreconditionFailed,
		oerr.InvalidPart, oerr.InvalidPartOrder, oerr.EntityTooSmall, oerr.StaleEpoch, oerr.Abandoned, oerr.PermissionDenied, oerr.DriveFull,
		oerr.ObjectLocked, oerr.LockNotEnabled, oerr.QuotaExceeded, oerr.EncryptionChanged, oerr.EncryptionMismatch:
		return true
	}
	return false
}

// Delete removes the current version, or with versioning adds a delete marker. Absent is success.
func (e *Engine) Delete(ctx context.Context, bucket, key string, pre metadata.Precondition) error {
	_, err := e.command(ctx, bucket, &metadata.Command{Op: metadata.OpDelete, Key: key, Precondition: pre})
	return oerr.Wrap("object.delete", err)
}

// digestInline feeds a single slab to the hashes on this goroutine.
func digestInline(hs []hash.Hash, s *slab) {
	for p := range s.pieces() {
		for _, h := range hs {
			h.Write(p)
		}
	}
}
