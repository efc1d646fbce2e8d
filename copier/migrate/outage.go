package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/copier"
)

const (
	outageProbeInterval = 10   // keys or buckets in a row that failed after all retries
	maxFailedWrites     = 1000 // of those, at a destination that still lists its objects
	outageProbeTimeout  = time.Minute
)

// watchOutage ends the run when a store is down, instead of retrying each of millions of keys.
//
// A damaged object gets the same retryable error as an outage, and such slow failures finish
// together however scattered they are. So a series of them only causes a probe, which decides.
func (m *migration) watchOutage(err error, probe func() error) {
	failure, ok := errors.AsType[copier.OutageError](err)
	if !ok {
		m.outages.Store(0)
		return
	}
	n := m.outages.Add(1)
	if n%outageProbeInterval != 0 {
		return
	}
	if err := probe(); err != nil {
		m.stop(fmt.Errorf("stopped, because a store is unavailable: %w", err))
	} else if n >= maxFailedWrites && !errors.Is(failure.Cause, copier.ErrSource) {
		m.stop(fmt.Errorf("stopped after %d failures in a row: %w", n, failure))
	}
}

// probeStores fails if either store cannot list the bucket.
func (b *bucketSync) probeStores(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, outageProbeTimeout)
	defer cancel()
	dst := b.dst
	dst.Absent = false // NoSuchBucket is an answer too
	for _, s := range []*copier.Bucket{&b.src, &dst} {
		if err := s.First(ctx).Err; copier.Transient(err) {
			return err
		}
	}
	return nil
}
