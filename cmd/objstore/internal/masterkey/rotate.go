package masterkey

import (
	"context"
	"errors"
	"slices"

	"objstore/admin"
	"objstore/internal/kms"
	"objstore/internal/wire"
	"objstore/metadata"
)

// RotateMasterKeys implements admin.KeyManager.
//
//  1. Every member must have a key's version in use, and the same newest version.
//  2. Group 0 puts the newest version into use.
//  3. Every member finishes storing the bucket keys that it wrapped before step 2.
//  4. Each bucket key of another version is rewrapped.
//
// The invariant: every node can unwrap every bucket key at all times, because a version is used
// only after step 1. The wrapped keys record the progress, so a rotation is resumed by repeating it.
func (s *Service) RotateMasterKeys(ctx context.Context) (r admin.KMSRotation, _ error) {
	v, err := s.view(ctx)
	if err != nil {
		return r, err
	}
	nodes := s.survey(ctx, v, nil)
	for name, newest := range nodes.newest {
		if key := v.MasterKeys[name]; key != nil && kms.Version([]byte(key.Check)) != newest {
			if err := s.deps.Keyring.Advance(ctx, key, newest); err != nil {
				return r, err
			}
		}
	}
	if len(nodes.newest) > 0 {
		unsettled := s.callAll(ctx, s.deps.Source.View(), wire.MethodKeySettle, nil, func(string, []byte) error { return nil })
		rewrapped, err := s.rewrap(ctx, nodes.newest)
		if err != nil {
			return r, err
		}
		r.Rewrapped, r.More = rewrapped.done, rewrapped.left > 0
		nodes.problems = slices.Concat(nodes.problems, unsettled, rewrapped.problems)
	}
	buckets, err := s.countBuckets(ctx)
	r.KMSStatus = s.describe(nodes, buckets.uses)
	return r, err
}

// rewrap brings bucket keys to the given versions. Those of a removed key are problems, because
// retiring their version would make the removal permanent.
func (s *Service) rewrap(ctx context.Context, versions map[string]string) (*pass, error) {
	removed := func(key metadata.BucketKey) bool { return s.deps.Source.View().MasterKeys[key.Name] == nil }
	due := func(key metadata.BucketKey) bool {
		want, agreed := versions[key.Name]
		return removed(key) || agreed && kms.Version(key.Wrapped) != want
	}
	return s.eachKey(ctx, due, func(ctx context.Context, key metadata.BucketKey) error {
		if removed(key) {
			return errors.New("a removed key cannot be rotated: add it for the rotation, or delete the bucket")
		}
		return s.deps.Buckets.RewrapBucketKey(ctx, key)
	})
}
