package object

import (
	"context"
	"io"

	"objstore/blob/write"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Put stores an object: small bodies in the metadata row, others as a blob. Nothing is visible before the commit, and
// nothing of a put that failed stays visible.
func (e *Engine) Put(ctx context.Context, req *PutRequest) (PutResult, error) {
	const op = "object.put"
	if req.Body.Length < 0 || req.Body.Reader == nil {
		return PutResult{}, oerr.Errorf(op, oerr.InvalidArgument, "body of %d bytes: the length must be known", req.Body.Length)
	}
	if err := e.checkLock(ctx, req.Bucket, req.Lock); err != nil {
		return PutResult{}, err
	}
	if err := checkStatedTime(req.StatedTime); err != nil {
		return PutResult{}, err
	}
	enc, key, err := e.newObjectKey(ctx, req.Bucket, req.Encryption)
	if err != nil {
		return PutResult{}, err
	}
	v := metadata.Version{ID: e.d.NewID().WithTime(e.nowMS()), Key: req.Key, Size: req.Body.Length, Headers: req.Headers, Tags: req.Tags, Lock: req.Lock,
		Encryption: enc}
	cmd := &metadata.Command{Op: metadata.OpPut, Key: req.Key, Version: &v, Precondition: req.Precondition, StatedTime: req.StatedTime,
		WriteID: req.WriteID}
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
	var sums []metadata.Checksum
	v.Parts = []metadata.Part{{Size: v.Size}}
	res, err := e.putBlob(ctx, req.Bucket, write.Request{Bucket: b.ID, Version: v.ID}, &req.Body, key, cmd, &v.Parts[0], func(sealed Sealed) {
		stored := key.conceal(sealed, singlePartSuffix)
		v.ETag, v.Checksums, sums = stored.ETag, stored.Checksums, sealed.Checksums
	})
	if err != nil {
		return PutResult{Repeated: res.Repeated}, err
	}
	return e.putResult(ctx, req, settled(v, res, sums), &res)
}

// putInline stores a body that fits into the metadata row.
func (e *Engine) putInline(ctx context.Context, req *PutRequest, cmd *metadata.Command, key *objectKey) (PutResult, error) {
	body := make([]byte, req.Body.Length, cmd.Version.Encryption.StoredSize(req.Body.Length))
	if n, err := io.ReadFull(req.Body.Reader, body); err != nil {
		return PutResult{}, write.ShortBody(err, int64(n), req.Body.Length)
	}
	if err := write.ExpectEOF(req.Body.Reader, req.Body.Length); err != nil {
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
		return PutResult{Repeated: res.Repeated}, oerr.Wrap("object.put", err)
	}
	return e.putResult(ctx, req, settled(*v, res, sealed.Checksums), &res)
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

// putBlob writes a body as the blob of part, and proposes cmd, which refers to part. Before that, sealed gets what the
// edge has learnt from the body. to names the blob's bucket, version and part number.
func (e *Engine) putBlob(ctx context.Context, bucket string, to write.Request, body *Body, key *objectKey, cmd *metadata.Command,
	part *metadata.Part, sealed func(Sealed)) (res metadata.Result, err error) {
	const op = "object.commit"
	to.Key, to.Body, to.Length, to.Digests = cmd.Key, body.Reader, body.Length, body.Digests
	to.DMA, to.Interrupt, to.AdmitTimeout = body.DMA, body.Interrupt, body.AdmitTimeout
	if body.Pulled {
		to.Origin = write.FromAdapter
	} else if body.lazy {
		to.Origin = write.FromStore
	}
	if key != nil {
		part.Salt = sse.NewSalt()
		to.Transform = &encrypter{cipher: key.Body(part.Salt, body.Length), length: body.Length}
	}
	to.Seal = func() error {
		s, err := seal(body.Seal)
		if err == nil {
			sealed(s)
		}
		return err
	}
	duplicate := false
	to.Commit = func(ctx context.Context, b *metadata.Blob) (err error) {
		committed := *b // a pointer would keep the writer's state alive
		part.Blob, cmd.Epoch = &committed, b.Epoch
		// By id: the shards' headers name the bucket by id, and orphan collection believes them.
		res, err = e.commandByID(ctx, to.Bucket, cmd)
		if duplicate = err == nil && res.Repeated; duplicate {
			return oerr.E(op, oerr.Abandoned, nil) // the writer removes the shards, as after a refusal
		}
		return err
	}
	if err = e.writer.Write(ctx, &to); duplicate {
		return res, nil
	}
	if err == nil || part.Blob == nil {
		return res, err
	}
	switch oerr.KindOf(err) {
	case oerr.NoSuchBucket:
		if b, berr := e.sync(ctx); berr == nil && b.Buckets[bucket] != nil && b.Buckets[bucket].ID != to.Bucket {
			return res, oerr.ByClient(oerr.Errorf(op, oerr.Unavailable, "bucket %q was removed and made again during the put", bucket))
		}
	case oerr.StaleEpoch, oerr.Abandoned:
		return res, oerr.E(op, oerr.Unavailable, err)
	}
	return res, oerr.Wrap(op, err)
}

// abandon has the commit of a blob refused for ever (PROTOCOLS D).
func (e *Engine) abandon(ctx context.Context, bucket ident.ID, key string, b *metadata.Blob) error {
	res, err := e.commandByID(ctx, bucket, &metadata.Command{Op: metadata.OpAbandon, Key: key, Blobs: []ident.ID{b.ID}, Abandoned: []metadata.Blob{*b}})
	if err == nil && len(res.Live) == 1 && res.Live[0] {
		return oerr.Errorf("object.abandon", oerr.Internal, "blob %s is referred to, though its commit was refused", b.ID)
	}
	return err
}
