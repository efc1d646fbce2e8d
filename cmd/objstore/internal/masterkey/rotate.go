package masterkey

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/kms"
	"objstore/internal/wire"
)

const (
	rewrapTime        = 10 * time.Second // of one call, which must end within the admin API's timeout
	maxBucketProblems = 20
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
	nodes := s.survey(ctx, v)
	for name, newest := range nodes.newest {
		if key := v.MasterKeys[name]; key != nil && kms.Version([]byte(key.Check)) != newest {
			if err := s.deps.Keyring.Advance(ctx, key, newest); err != nil {
				return r, err
			}
		}
	}
	if len(nodes.newest) > 0 {
		unsettled := s.callAll(ctx, s.deps.Source.View(), wire.MethodKeySettle, func(string, []byte) error { return nil })
		if err := s.rewrap(ctx, nodes.newest, &r); err != nil {
			return r, err
		}
		nodes.problems = slices.Concat(nodes.problems, unsettled, r.Problems)
	}
	r.KMSStatus, err = s.status(ctx, nodes)
	return r, err
}

// rewrap brings bucket keys to the given versions. A key that fails does not hold up the others.
func (s *Service) rewrap(ctx context.Context, versions map[string]string, r *admin.KMSRotation) error {
	var mu sync.Mutex
	var workers errgroup.Group
	workers.SetLimit(concurrency)
	defer workers.Wait() //nolint:errcheck // the workers report to r
	began := time.Now()
	for key, err := range s.deps.Buckets.BucketKeys(ctx) {
		if err != nil {
			return err
		}
		if want, ok := versions[key.Name]; !ok || kms.Version(key.Wrapped) == want {
			continue
		}
		if r.More = time.Since(began) > rewrapTime; r.More {
			break
		}
		workers.Go(func() error {
			err := s.deps.Buckets.RewrapBucketKey(ctx, key)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				r.Rewrapped++
			} else if b := s.deps.Source.View().ByID[key.Bucket]; b != nil && len(r.Problems) < maxBucketProblems {
				r.Problems = append(r.Problems, fmt.Sprintf("key %s of bucket %s: %s", key.Name, b.Name, kms.Explain(err)))
			}
			return nil
		})
	}
	return nil
}
