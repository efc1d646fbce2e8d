package replicator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"objstore/copier"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/replication/internal/target"
)

// probeTimeout leaves time to clean up and to answer before the usual client timeout of 60 s.
const probeTimeout = 30 * time.Second

// Check is the target.Check of S3 targets.
func Check(ctx context.Context, e target.Endpoint) error {
	dest, err := newDestination(e)
	if err != nil {
		return err
	}
	defer dest.transport.CloseIdleConnections()
	return copier.Check(ctx, dest.endpoint())
}

// ProbeReplication implements s3.ReplicationProber.
func (s *Service) ProbeReplication(ctx context.Context, bucket string, rule *metadata.ReplicationRule) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	needs, err := s.needs(ctx, bucket, rule)
	if err != nil {
		return err
	}
	endpoint, err := s.deps.Targets(rule.Target)
	if err != nil {
		return err
	}
	dest, err := newDestination(endpoint)
	if err != nil {
		return err
	}
	defer dest.transport.CloseIdleConnections()
	err = copier.Probe(ctx, dest.endpoint(), rule.Bucket, needs)
	if err == nil || errors.As(err, new(*oerr.Error)) { // this cluster has failed to answer InSource
		return err
	}
	// Also for an outage: clients would repeat a 503 for minutes before they show its cause.
	return oerr.Errorf("replicator.probe", oerr.InvalidArgument, "bucket %s of target %s: %s",
		rule.Bucket, rule.Target, dest.Explain(err).Error())
}

func (s *Service) needs(ctx context.Context, bucket string, rule *metadata.ReplicationRule) (copier.Needs, error) {
	status, err := s.deps.Query(ctx, bucket, &metadata.Query{Op: metadata.QueryBucket})
	if err != nil {
		return copier.Needs{}, err
	}
	encryption, err := s.deps.Query(ctx, bucket, &metadata.Query{Op: metadata.QueryEncryption})
	if err != nil {
		return copier.Needs{}, err
	}
	return copier.Needs{
		Prefix:     rule.Filters[0].Prefix,
		Markers:    slices.ContainsFunc(rule.Filters, func(f metadata.ReplicationFilter) bool { return f.DeleteMarkers }),
		Locks:      status.Buckets[0].Settings.Lock.Enabled,
		Encryption: encryptionOf(encryption.DefaultEncryption),
		InSource: func(ctx context.Context, key string) (bool, error) {
			a, err := s.deps.Query(ctx, bucket, &metadata.Query{Op: metadata.QueryVersions, Prefix: key, Max: 1})
			return err == nil && len(a.Versions) > 0, err
		},
	}, nil
}

// encryptionOf returns the encryption that S3 reports for the objects with a bucket's default.
func encryptionOf(e metadata.DefaultEncryption) copier.Encryption {
	switch e.Mode {
	case metadata.SSEKMS:
		return copier.Encryption{Algorithm: "aws:kms", Key: cmp.Or(e.KeyName, sse.DefaultKeyName)}
	case metadata.SSES3:
		return copier.Encryption{Algorithm: "AES256"}
	default:
		return copier.Encryption{}
	}
}
