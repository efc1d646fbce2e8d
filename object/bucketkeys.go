package object

import (
	"context"
	"iter"
	"maps"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/keys/kms"
	"objstore/metadata"
)

const bucketKeyOp = "object.bucket_key"

type bucketKeyRef struct {
	bucket ident.ID
	name   string // of the master key
}

type unwrappedKey struct {
	id        ident.ID
	key       *sse.Secret
	abandoned bool
}

// bucketKey returns a bucket's key under a master key. With create, it makes one on first use, and
// refuses one that was given up: that may still unwrap, but no rotation keeps its version for new objects.
func (e *Engine) bucketKey(ctx context.Context, bucket, name string, create bool) (*unwrappedKey, error) {
	b, err := e.bucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	key, err := e.keys.get(ctx, bucketKeyRef{b.ID, name}, func(ctx context.Context) (*unwrappedKey, error) {
		return e.loadBucketKey(ctx, bucket, name, create)
	})
	if err != nil || !create || !key.abandoned {
		return key, err
	}
	// A rotation may have taken the key back since it was cached.
	if key, err = e.loadBucketKey(ctx, bucket, name, false); err == nil && key.abandoned {
		return nil, oerr.Errorf(bucketKeyOp, oerr.KMSRefused,
			"bucket %q has given up master key %q: to encrypt with it again, an administrator must run objstore admin kms rotate", bucket, name)
	}
	return key, err
}

func (e *Engine) requireKMS() error {
	if e.d.KMS == nil {
		return oerr.Errorf(bucketKeyOp, oerr.KMSRefused, "this node has no master key: an administrator must set OBJ_KMS_KEY_FILE or connect a KMS")
	}
	return nil
}

func (e *Engine) loadBucketKey(ctx context.Context, bucket, name string, create bool) (*unwrappedKey, error) {
	if err := e.requireKMS(); err != nil {
		return nil, err
	}
	ans, err := e.query(ctx, bucket, &metadata.Query{Op: metadata.QueryEncryption, KeyName: name})
	switch {
	case err != nil:
		return nil, oerr.Wrap(bucketKeyOp, err)
	case len(ans.Keys) > 0:
		return e.unwrap(ctx, &ans.Keys[0])
	case !create:
		return nil, missingBucketKey(bucket, name)
	}
	key, wrapped, err := e.d.KMS.Generate(ctx, name)
	if err != nil {
		return nil, err
	}
	// A KMS may allow generating but not unwrapping. Objects would then be readable only until the cache expires.
	row := &metadata.BucketKey{Name: name, ID: key.ID(), Wrapped: wrapped}
	checked, err := e.unwrap(ctx, row)
	if err != nil {
		return nil, err
	}
	_, err = e.command(ctx, bucket, &metadata.Command{Op: metadata.OpSetBucketKey, BucketKey: row})
	if oerr.Is(err, oerr.PreconditionFailed) { // another gateway was first
		return e.loadBucketKey(ctx, bucket, name, false)
	}
	return checked, oerr.Wrap(bucketKeyOp, err)
}

func missingBucketKey(bucket, name string) error {
	return oerr.Errorf(bucketKeyOp, oerr.Unavailable, "bucket %q lacks the object's key for master key %q; it may have just been recreated", bucket, name)
}

func (e *Engine) unwrap(ctx context.Context, row *metadata.BucketKey) (*unwrappedKey, error) {
	key, err := e.d.KMS.Unwrap(ctx, row.Name, row.Wrapped)
	if err != nil {
		return nil, err
	}
	if key.ID() != row.ID {
		return nil, oerr.Errorf(bucketKeyOp, oerr.KMSUnavailable, "master key %q returned a different bucket key than it was given: check the KMS", row.Name)
	}
	return &unwrappedKey{row.ID, sse.NewSecret(&key), kms.Abandoned(row.Wrapped)}, nil
}

// BucketKeys yields the wrapped keys of all buckets. It ends after the first error.
func (e *Engine) BucketKeys(ctx context.Context) iter.Seq2[metadata.BucketKey, error] {
	return func(yield func(metadata.BucketKey, error) bool) {
		view, err := e.sync(ctx)
		if err != nil {
			yield(metadata.BucketKey{}, err)
			return
		}
		for _, g := range slices.Sorted(maps.Keys(view.Groups)) {
			if g != 0 && !e.yieldGroupKeys(ctx, g, yield) {
				return
			}
		}
	}
}

func (e *Engine) yieldGroupKeys(ctx context.Context, g ident.Group, yield func(metadata.BucketKey, error) bool) bool {
	for after, more := "", true; more; {
		ask, cancel := context.WithTimeout(ctx, e.cfg.MetadataTimeout)
		page, err := e.d.Router.GroupQuery(ask, g, &metadata.Query{Op: metadata.QueryBucketKeys, After: after, Max: metadata.MaxListKeys})
		cancel()
		if err != nil {
			yield(metadata.BucketKey{}, oerr.Wrap(bucketKeyOp, err))
			return false
		}
		for _, key := range page.Keys {
			if !yield(key, nil) {
				return false
			}
		}
		after, more = page.Next, page.Truncated
	}
	return true
}

// RewrapBucketKey wraps a key from BucketKeys with the newest version of its master key. It stores the
// result only after unwrapping it. PreconditionFailed means that another rotation changed the key first.
func (e *Engine) RewrapBucketKey(ctx context.Context, old metadata.BucketKey) error {
	err := e.requireKMS()
	if err != nil {
		return err
	}
	next := old
	if next.Wrapped, err = e.d.KMS.Rewrap(ctx, old.Name, old.Wrapped); err != nil {
		return err
	}
	if _, err := e.unwrap(ctx, &next); err != nil {
		return err
	}
	return e.SetWrapping(ctx, old, next.Wrapped)
}
