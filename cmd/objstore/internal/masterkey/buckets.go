package masterkey

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/kms"
	"objstore/metadata"
)

const (
	passTime          = 10 * time.Second // a request must end within the admin API's timeout
	maxBucketProblems = 20
)

// census is what the bucket keys need.
type census struct {
	uses    map[string]map[string]int // by master key and version
	samples []sample                  // one for each entry of uses
}

func (s *Service) countBuckets(ctx context.Context) (census, error) {
	c := census{uses: map[string]map[string]int{}}
	for key, err := range s.deps.Buckets.BucketKeys(ctx) {
		if err != nil {
			return census{}, err
		}
		if c.uses[key.Name] == nil {
			c.uses[key.Name] = map[string]int{}
		}
		version := kms.Version(key.Wrapped)
		if c.uses[key.Name][version]++; c.uses[key.Name][version] == 1 {
			c.samples = append(c.samples, sample{key.Name, key.Wrapped})
		}
	}
	return c, nil
}

// pass is the result of eachKey.
type pass struct {
	done, left int // left: when the time ran out
	problems   []string
}

// eachKey calls f for the selected bucket keys. A key that fails does not hold up the others.
func (s *Service) eachKey(ctx context.Context, selected func(metadata.BucketKey) bool,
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
		case time.Since(began) > passTime:
			p.left++
		default:
			workers.Go(func() error {
				err := f(ctx, key)
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					p.done++
				} else if b := s.deps.Source.View().ByID[key.Bucket]; b != nil && len(p.problems) < maxBucketProblems {
					p.problems = append(p.problems, fmt.Sprintf("key %s of bucket %s: %s", key.Name, b.Name, kms.Explain(err)))
				}
				return nil
			})
		}
	}
	return p, workers.Wait()
}
