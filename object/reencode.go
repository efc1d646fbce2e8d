package object

import (
	"cmp"
	"context"
	"io"

	"objstore/blob"
	"objstore/blob/clientload"
	"objstore/blob/read"
	"objstore/blob/write"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Reencode replaces a blob by one of the default profile. It copies the stored bytes, so it needs no
// key, and nothing changes that a client can see. It calls pace after each run of n bytes but the
// last; an error of pace ends the work. NoSuchKey means that the blob was deleted.
func (e *Engine) Reencode(ctx context.Context, old *metadata.BlobRef, pace func(n int64) error) error {
	ctx, cancel := context.WithCancel(WithCaller(ctx, clientload.Reencoder)) // it gets one user's share of the memory
	defer cancel()
	bucket := e.d.Cluster.View().ByID[old.Bucket]
	if bucket == nil {
		return oerr.Errorf("object.reencode", oerr.NoSuchBucket, "this node does not know bucket %s", old.Bucket)
	}
	src, err := e.reader.Open(ctx, &old.Blob, read.Owner{Bucket: bucket.Name, Key: old.Key, Version: old.Version})
	if err != nil {
		return read.SourceError{Err: err}
	}
	// It needs no read lease: if the blob is collected meanwhile, its replacement is not wanted.
	stored := &Object{Close: func() {}, WriteRange: func(ctx context.Context, w read.Client, off, n int64) error {
		left := read.Extent{Source: src, Off: off, N: n}
		return e.reader.NewDownload(w).Stream(ctx, func(context.Context) (x read.Extent, _ error) {
			x, left = left, x
			return x, nil
		})
	}}
	body := &copyReader{ctx: ctx, cancel: cancel, src: stored, n: old.Blob.Size}
	defer body.close()
	// The writer reads the body's end before it sends the last slab, so no shard of a wrong body is
	// ever sealed.
	return e.writer.Write(ctx, &write.Request{Bucket: old.Bucket, Key: old.Key, Version: cmp.Or(old.UploadID, old.Version),
		Part: old.Part, Replaces: old.Blob.ID, Length: old.Blob.Size, Origin: write.FromStore,
		Body: &pacedSource{r: src.Verified(body), pace: pace},
		Seal: func() error { return nil },
		Commit: func(ctx context.Context, b *metadata.Blob) error {
			_, err := e.commandByID(ctx, old.Bucket, &metadata.Command{Op: metadata.OpReplaceBlob, Key: old.Key,
				OldBlob: old.Blob.ID, NewBlob: new(*b), Epoch: b.Epoch})
			return err
		}})
}

// pacedSource calls pace between two runs of a blob's bytes, and marks the errors of reading them.
type pacedSource struct {
	r    io.Reader
	pace func(n int64) error
	run  int64
}

func (s *pacedSource) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		return 0, read.SourceError{Err: err}
	}
	if s.run >= blob.SlabBytes && n > 0 {
		if err := s.pace(s.run); err != nil {
			return 0, err
		}
		s.run = 0
	}
	s.run += int64(n)
	return n, err
}
