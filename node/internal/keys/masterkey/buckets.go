package masterkey

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/base/parallel"
	"objstore/internal/ident"
	"objstore/keys/kms"
	"objstore/metadata"
)

const (
	passTime          = 10 * time.Second // a request must end within the admin API's timeout
	searchTime        = 5 * time.Second  // for all searches of buckets in one request
	maxBucketProblems = 20
)

// tally counts bucket keys by master key and version.
type tally map[string]map[string]int

func (t tally) add(key metadata.BucketKey) (first bool) {
	if t[key.Name] == nil {
		t[key.Name] = map[string]int{}
	}
	version := kms.Version(key.Wrapped)
	t[key.Name][version]++
	return t[key.Name][version] == 1
}

func (t tally) has(version string) bool {
	for _, versions := range t {
		if versions[version] > 0 {
			return true
		}
	}
	return false
}

// census is what the bucket keys need.
type census struct {
	uses, abandoned tally
	samples         []sample // one for each entry of uses
}

// countBuckets leaves out the bucket keys whose IDs are in ignored.
func (s *Service) countBuckets(ctx context.Context, ignored map[ident.ID]bool) (census, error) {
	c := census{uses: tally{}, abandoned: tally{}}
	for key, err := range s.deps.Buckets.BucketKeys(ctx) {
		switch {
		case err != nil:
			return census{}, err
		case kms.Abandoned(key.Wrapped):
			c.abandoned.add(key)
		case !ignored[key.ID] && c.uses.add(key):
			c.samples = append(c.samples, sample{Name: key.Name, Wrapped: key.Wrapped})
		}
	}
	return c, nil
}

// pass is the result of eachKey.
type pass struct {
	done, left int // left: when the time ran out
	failed     []failedKey
}

type failedKey struct {
	metadata.BucketKey
	err error
}

// eachKey calls f for the selected bucket keys, and starts no call after the limit. A key that fails
// does not hold up the others.
func (s *Service) eachKey(ctx context.Context, limit time.Duration, selected func(metadata.BucketKey) bool,
	f func(context.Context, metadata.BucketKey) error) (*pass, error) {
	var mu sync.Mutex
	var workers errgroup.Group
	workers.SetLimit(concurrency)
	p, began := new(pass), time.Now()
	for key, err := range s.deps.Buckets.BucketKeys(ctx) {
		switch {
		case err != nil:
			return nil, errors.Join(err, workers.Wait())
		case !selected(key):
		case time.Since(began) > limit:
			p.left++
		default:
			workers.Go(func() error {
				err := f(ctx, key)
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					p.done++
				} else {
					p.failed = append(p.failed, failedKey{key, err})
				}
				return nil
			})
		}
	}
	return p, workers.Wait()
}

// unused returns the IDs of the keys that are shown to encrypt nothing. A bucket key outlives its
// objects. One whose bucket cannot be searched in time counts as used.
func (s *Service) unused(ctx context.Context, keys []metadata.BucketKey) map[ident.ID]bool {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	var mu sync.Mutex
	ids := map[ident.ID]bool{}
	parallel.For(len(keys), concurrency, func(i int) {
		if used, err := s.deps.Buckets.BucketKeyUsed(ctx, keys[i]); err == nil && !used {
			mu.Lock()
			defer mu.Unlock()
			ids[keys[i].ID] = true
		}
	})
	return ids
}

// verdict is the result of judge.
type verdict struct {
	problems, warnings []string
	ignored            map[ident.ID]bool // keys that cannot be unwrapped, and that nothing uses
}

// judge describes the keys that failed. One that is lost is no problem if it is unused or was given up.
func (s *Service) judge(ctx context.Context, failed []failedKey) (j verdict) {
	var lost []metadata.BucketKey
	for _, key := range failed {
		if kms.Definite(key.err) && !kms.Abandoned(key.Wrapped) {
			lost = append(lost, key.BucketKey)
		}
	}
	j.ignored = s.unused(ctx, lost)
	v := s.deps.Source.View()
	for _, key := range failed {
		b := v.ByID[key.Bucket]
		if b == nil {
			continue
		}
		switch text := key.describe(b.Name); {
		case !kms.Definite(key.err):
			j.problems = append(j.problems, text)
		case j.ignored[key.ID]:
			j.warnings = append(j.warnings, text+"; nothing uses it, but the bucket cannot encrypt with that key again")
		case !kms.Abandoned(key.Wrapped):
			j.problems = append(j.problems, fmt.Sprintf("%s; if it is lost for good: objstore admin kms abandon %s --bucket %s",
				text, key.Name, b.Name))
		}
	}
	j.problems, j.warnings = shorten(j.problems), shorten(j.warnings)
	return j
}

func (k failedKey) describe(bucket string) string {
	return fmt.Sprintf("key %s of bucket %s: %s", k.Name, bucket, kms.Explain(k.err))
}

// shorten sorts texts, and limits their number.
func shorten(texts []string) []string {
	slices.Sort(texts)
	if len(texts) > maxBucketProblems {
		return append(texts[:maxBucketProblems], fmt.Sprintf("and %d more", len(texts)-maxBucketProblems))
	}
	return texts
}
