package replicator

import (
	"context"
	"math"
	"net/http"
	"strings"

	"golang.org/x/time/rate"

	"objstore/cluster"
	"objstore/copier"
	"objstore/internal/base/fair"
	"objstore/internal/edge/arn"
	"objstore/internal/edge/bucketid"
	"objstore/internal/oerr"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/target"
)

const (
	// minStreamRate is the part of a target's byte rate that each copy gets at least. Stores drop
	// uploads that trickle, so a low rate allows fewer copies at once.
	minStreamRate = 64 << 10
	minStreams    = 3 // of which one user gets two
	minBurstBytes = 32 << 10
	// minPartRate is the byte rate for which a bucket gets one part in flight. More would be no faster.
	minPartRate = 1 << 20
)

// destination is what all buckets on this node share of one target.
type destination struct {
	target.Endpoint
	row       *cluster.Target
	transport *http.Transport
	limiter   *rate.Limiter // nil without a byte rate
	streams   *fair.Pool    // by author, so that one user's long copies leave room for others
	users     int           // guarded by Service.mu
}

// acquire returns the destination of a target, which must be released.
func (s *Service) acquire(t *cluster.Target) (*destination, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.mu.destinations[t.Name]
	if d == nil || !delivery.SameSettings(d.row, t) {
		endpoint, err := s.deps.Targets(t.Name)
		if err != nil {
			return nil, err
		}
		if endpoint.Revision != t.Revision {
			return nil, delivery.ErrRestart
		}
		if d, err = newDestination(endpoint); err != nil {
			return nil, err
		}
		d.row, s.mu.destinations[t.Name] = t, d
	}
	d.users++
	return d, nil
}

func (s *Service) release(d *destination) {
	s.mu.Lock()
	d.users--
	unused := d.users == 0
	if unused && s.mu.destinations[d.Name] == d {
		delete(s.mu.destinations, d.Name)
	}
	s.mu.Unlock()
	if unused {
		d.transport.CloseIdleConnections()
	}
}

func newDestination(e target.Endpoint) (d *destination, err error) {
	if e.Kind != arn.S3 {
		return nil, oerr.Errorf("replicator.open", oerr.NoSuchEntity, "target %s is not an S3 store: add it again with --s3, or change the rule", e.Name)
	}
	d = &destination{Endpoint: e, streams: fair.New(math.MaxInt32)}
	if e.BytesPerSec > 0 {
		d.limiter = rate.NewLimiter(rate.Limit(e.BytesPerSec), int(max(e.BytesPerSec/10, minBurstBytes)))
		d.streams = fair.New(max(e.BytesPerSec/minStreamRate, minStreams))
	}
	d.transport, err = copier.NewTransport(e.TLS)
	return d, err
}

func (d *destination) endpoint() copier.Endpoint {
	return copier.Endpoint{URL: d.URL, Region: d.Region, Transport: d.transport,
		AccessKey: d.AccessKey, SecretKey: string(d.SecretKey)}
}

// copierConfig describes the copying of a subscription's bucket to one of this target.
func (d *destination) copierConfig(sub *delivery.Subscription, view *cluster.View, source copier.Endpoint, bucket string) copier.Config {
	parts := sub.Parallel()
	if d.BytesPerSec > 0 {
		parts = int(min(int64(parts), max(d.BytesPerSec/minPartRate, minStreams)))
	}
	return copier.Config{Source: source, Destination: d.endpoint(), SourceBucket: sub.BucketName, DestinationBucket: bucket,
		Owner: bucketid.Owner(view.ClusterID, sub.Group, sub.Bucket), Term: sub.Term, Pace: d.pace,
		Parts: parts, Borrow: func() (func(), bool) { return d.borrow(sub) }}
}

// borrow takes for one more part what an attempt holds: a slot of the node and a stream of the target.
func (d *destination) borrow(sub *delivery.Subscription) (release func(), ok bool) {
	stream, ok := d.streams.TryAcquire(sub.Subscriber.Author, 1)
	if !ok {
		return nil, false
	}
	slot, ok := sub.BorrowSlot()
	if !ok {
		stream.Release()
		return nil, false
	}
	return func() {
		slot.Release()
		stream.Release()
	}, true
}

func (d *destination) secure() bool { return strings.HasPrefix(d.URL, "https://") }

// pace waits until the byte rate allows n more bytes.
func (d *destination) pace(ctx context.Context, n int) error {
	for ; d.limiter != nil && n > 0; n -= d.limiter.Burst() {
		if err := d.limiter.WaitN(ctx, min(n, d.limiter.Burst())); err != nil {
			return err
		}
	}
	noteSending(ctx)
	return nil
}
