package e2e

import (
	"testing"

	"objstore/internal/loadgen"
)

// startBenchNodes is startCluster for a benchmark. Only the methods that return errors may be used.
func startBenchNodes(b *testing.B, nodes int, env ...string) *cluster {
	return launchCluster(b, options{nodes: nodes, env: append(env, "OBJ_GET_CACHE_BYTES=0"), defaults: true})
}

func (c *cluster) benchLoad(b *testing.B, cfg loadgen.Config) loadgen.Result {
	cfg.AccessKey = c.AccessKey
	cfg.SecretKey = c.SecretKey
	cfg.Region = c.Region
	cfg.Bucket = "bench"
	cfg.Keep = true
	cfg.Unsigned = true
	for _, n := range c.Nodes {
		cfg.Endpoints = append(cfg.Endpoints, n.S3)
	}
	res, err := loadgen.Run(b.Context(), cfg)
	if err != nil || res.Errors > 0 {
		b.Fatalf("%s: %v, %d errors: %s", cfg.Op, err, res.Errors, res.FirstError)
	}
	return res
}
