package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/internal/loadgen"
)

const (
	benchBucket    = "objstore-bench" // the default bucket, which holds only the objects of benchmarks
	releaseTimeout = 30 * time.Second
)

// loadConfig returns what a benchmark needs to reach the store.
func (r *reached) loadConfig(cfg loadgen.Config, allAddresses bool) loadgen.Config {
	cfg.Endpoints = r.s3
	cfg.TLS = r.tlsConfig(r.s3[0])
	cfg.AccessKey = r.accessKey
	cfg.SecretKey = r.secretKey
	cfg.Region = r.region
	cfg.SessionToken, cfg.FetchCredentials = r.sessionToken, r.fetch
	cfg.Failover, cfg.AllAddresses = true, allAddresses
	return cfg
}

// checkCleanup refuses a bucket in which the benchmark's deletes would free nothing. Its data would stay as old versions,
// which may be locked or replicated, and which a user with a read-write grant cannot remove.
func checkCleanup(ctx context.Context, e env, cfg loadgen.Config) error {
	if cfg.Keep {
		return nil
	}
	versioned, err := loadgen.KeepsVersions(ctx, cfg)
	if err != nil { // the benchmark itself explains a wrong endpoint or key
		_, _ = fmt.Fprintln(e.err, "Warning: if the bucket has versioning, the objects will stay as old versions. That could not be checked:", err)
	}
	if versioned {
		return usage(fmt.Errorf("bucket %s has versioning, so all that the benchmark writes would stay as old versions; "+
			"choose another --bucket, or pass --keep to accept that", cfg.Bucket))
	}
	return nil
}

// reservePrefix refuses a prefix that the user chose if the benchmark could destroy other objects there. The caller
// runs release when the benchmark has ended.
func reservePrefix(ctx context.Context, e env, cfg loadgen.Config) (release func(), err error) {
	if cfg.Bucket == benchBucket {
		return func() {}, nil
	}
	free, err := loadgen.Reserve(ctx, cfg)
	if errors.Is(err, loadgen.ErrPrefixInUse) {
		return nil, usage(fmt.Errorf("--prefix: %w; choose another prefix, or omit the flag", err))
	} else if err != nil {
		return nil, fmt.Errorf("--prefix: %w", err)
	}
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		if err := free(ctx); err != nil {
			_, _ = fmt.Fprintln(e.err, "Warning: the benchmark's marker object was not removed:", err) // the result stands
		}
	}, nil
}
