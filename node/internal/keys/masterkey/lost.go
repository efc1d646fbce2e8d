package masterkey

import (
	"context"
	"math"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/keys/kms"
	"objstore/metadata"
)

// AbandonBucketKey implements server.KeyManager.
func (s *Service) AbandonBucketKey(ctx context.Context, name, bucket string, force bool) error {
	const op = "kms.abandon"
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return err
	}
	keys, err := s.keysUnder(ctx, name)
	if err != nil {
		return err
	}
	b := v.Buckets[bucket]
	i := slices.IndexFunc(keys, func(key metadata.BucketKey) bool { return b != nil && key.Bucket == b.ID })
	if i < 0 {
		return oerr.Errorf(op, oerr.NoSuchEntity, "there is no bucket %.80q that has used master key %.80q: see objstore admin kms status", bucket, name)
	}
	key := keys[i]
	if kms.Abandoned(key.Wrapped) {
		return nil
	}
	// With a key that fails as a whole, this node cannot tell which bucket keys are lost.
	if row := v.MasterKeys[name]; row != nil {
		if err := s.deps.Keyring.Check(ctx, row); err != nil {
			return oerr.Errorf(op, oerr.Conflict, "%s; fix that, or if the key is lost, first run objstore admin kms remove %s --force",
				kms.Explain(err), name)
		}
	}
	switch err := s.tryKey(ctx, key); {
	case err == nil:
		return oerr.Errorf(op, oerr.Conflict, "bucket %s can still use master key %s, so there is nothing to give up; "+
			"to revoke the key, use objstore admin kms remove", bucket, name)
	case !kms.Definite(err):
		return oerr.Errorf(op, oerr.KindOf(err), "%s", kms.Explain(err))
	case !force && !s.unused(ctx, keys[i:i+1])[key.ID]:
		return oerr.Errorf(op, oerr.Conflict, "bucket %s may have objects that need version %s of master key %s: pass --force to give them up",
			bucket, kms.Version(key.Wrapped), name)
	}
	return s.deps.Buckets.SetWrapping(ctx, key, kms.Abandon(key.Wrapped))
}

// UnusableKeys returns the names of the master keys under which this node cannot read, by bucket, and
// the reasons. It leaves out bucket keys that nothing uses. It takes as long as it needs.
func (s *Service) UnusableKeys(ctx context.Context) (names map[ident.ID][]string, reasons []string, _ error) {
	v := s.deps.Source.View()
	broken := s.brokenKeys(ctx, v)
	all := func(metadata.BucketKey) bool { return true }
	tried, err := s.eachKey(ctx, math.MaxInt64, all, func(ctx context.Context, key metadata.BucketKey) error {
		if err := broken[key.Name]; err != nil && !kms.Definite(err) {
			return err // a Vault that hangs costs one timeout, not one for each bucket
		}
		return s.tryKey(ctx, key)
	})
	if err != nil {
		return nil, nil, err
	}
	var keys []metadata.BucketKey
	for _, key := range tried.failed {
		keys = append(keys, key.BucketKey)
	}
	names, unused := map[ident.ID][]string{}, s.unused(ctx, keys)
	for _, key := range tried.failed {
		if b := v.ByID[key.Bucket]; b != nil && !unused[key.ID] {
			names[b.ID], reasons = append(names[b.ID], key.Name), append(reasons, key.describe(b.Name))
		}
	}
	return names, shorten(reasons), nil
}
