package object

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const keyUseLookups = 16 // at once

var errKeyUsed = errors.New("the bucket key is in use")

// BucketKeyUsed reports whether a bucket's default encryption, an open upload or any version needs a
// key from BucketKeys. Nothing counts these, so a negative answer costs one lookup for each upload
// and version. The caller must limit the time. An error means that the answer is unknown.
func (e *Engine) BucketKeyUsed(ctx context.Context, key metadata.BucketKey) (bool, error) {
	use := keyUse{e, key}
	// Uploads come before versions, so that one that completes meanwhile is seen in either form.
	for _, search := range []func(context.Context) error{use.inDefault, use.inUploads, use.inVersions} {
		if err := search(ctx); errors.Is(err, errKeyUsed) {
			return true, nil
		} else if err != nil {
			return true, oerr.Wrap(bucketKeyOp, err)
		}
	}
	return false, nil
}

// SetWrapping replaces the wrapped form of a key from BucketKeys, which the caller has verified.
func (e *Engine) SetWrapping(ctx context.Context, old metadata.BucketKey, wrapped []byte) error {
	next := old
	next.Wrapped = wrapped
	_, err := e.commandByID(ctx, old.Bucket, &metadata.Command{Op: metadata.OpSetBucketKey, BucketKey: &next, OldWrapped: old.Wrapped})
	return oerr.Wrap(bucketKeyOp, err)
}

// keyUse searches a bucket for a use of one key. Its searches return errKeyUsed for the first.
type keyUse struct {
	e   *Engine
	key metadata.BucketKey
}

func (u keyUse) ask(ctx context.Context, q *metadata.Query) (*metadata.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, u.e.cfg.MetadataTimeout)
	defer cancel()
	return u.e.d.Router.QueryByID(ctx, u.key.Bucket, q)
}

func (u keyUse) inDefault(ctx context.Context) error {
	a, err := u.ask(ctx, &metadata.Query{Op: metadata.QueryEncryption})
	if err == nil && a.DefaultEncryption.Mode.UsesKMS() && cmp.Or(a.DefaultEncryption.KeyName, sse.DefaultKeyName) == u.key.Name {
		return errKeyUsed
	}
	return err
}

func (u keyUse) inUploads(ctx context.Context) error {
	for q := (metadata.Query{Op: metadata.QueryUploads, Max: metadata.MaxListKeys}); ; {
		page, err := u.ask(ctx, new(q))
		if err != nil {
			return err
		}
		var lookups []*metadata.Query
		for _, upload := range page.Uploads {
			lookups = append(lookups, &metadata.Query{Op: metadata.QueryUpload, Key: upload.Key, UploadID: upload.ID})
			q.After, q.AfterUpload = upload.Key, upload.ID
		}
		if err := u.lookUp(ctx, lookups); err != nil || !page.Truncated {
			return err
		}
	}
}

func (u keyUse) inVersions(ctx context.Context) error {
	for q := (metadata.Query{Op: metadata.QueryVersions, Max: metadata.MaxListKeys}); ; {
		page, err := u.ask(ctx, new(q))
		if err != nil {
			return err
		}
		var lookups []*metadata.Query
		for _, v := range page.Versions {
			q.After, q.Target = v.Key, v.VersionID()
			if !v.DeleteMarker {
				lookups = append(lookups, &metadata.Query{Op: metadata.QueryGetVersion, Key: v.Key, Target: v.VersionID(),
					Select: metadata.PartSelection{By: metadata.SelectNone}})
			}
		}
		if err := u.lookUp(ctx, lookups); err != nil || !page.Truncated {
			return err
		}
	}
}

func (u keyUse) lookUp(ctx context.Context, lookups []*metadata.Query) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(keyUseLookups)
	for _, q := range lookups {
		calls.Go(func() error {
			switch a, err := u.ask(ctx, q); {
			case oerr.Is(err, oerr.NoSuchUpload) || oerr.Is(err, oerr.NoSuchVersion) || oerr.Is(err, oerr.NoSuchKey):
				return nil // it has just been deleted
			case err != nil:
				return err
			case a.Upload != nil && a.Upload.Encryption.KeyID == u.key.ID, a.Version != nil && a.Version.Encryption.KeyID == u.key.ID:
				return errKeyUsed
			}
			return nil
		})
	}
	return calls.Wait()
}
