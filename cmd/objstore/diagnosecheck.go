package main

import (
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"objstore/client"
	"objstore/client/hwcheck"
	"objstore/internal/base/parse"
	"objstore/internal/base/plural"
	"objstore/internal/config"
)

const (
	exitMismatch  = 5
	exitUnchecked = 6
)

// rdmaCheckOptions are the flags of objstore admin diagnose --rdma-check.
type rdmaCheckOptions struct {
	on        bool
	transport string
	size      int64
	gets      int
	client    client.Config
}

func (o *rdmaCheckOptions) flags(c *cobra.Command) {
	f := c.Flags()
	parse.BoolVar(f, &o.on, "rdma-check", false, "also test RDMA between this host and a node, in a temporary bucket")
	parse.Var(f, &o.client.Endpoint, "s3-endpoint", "", parse.Endpoint("9000"), "`URL` of one node's S3 port for --rdma-check (default: that of the node that answers)")
	parse.Var(f, &o.client.Adapters, "adapter", "", rdmaBenchAdapters, "local `DEVICE[:PORT][@ADDRESS]` that must pass --rdma-check, or a comma-separated list (default: all ports that reach the node)")
	parse.Var(f, &o.transport, "transport", "auto", parse.Choice("auto", "dc", "rc"), "dc, rc, or auto for both, in --rdma-check")
	parse.Var(f, &o.client.DCKey, "dc-key", "0xffeeddcc", config.ParseDCKey, "DC access `key` for --rdma-check; must match the nodes' OBJ_S3_RDMA_DC_KEY")
	parse.Var(f, &o.client.PKey, "pkey", "auto", config.ParsePKey, "InfiniBand partition `key` for --rdma-check; auto is the port's first full membership")
	parse.Var(f, &o.size, "check-size", "32MiB", parse.Size, "`size` of the large objects of --rdma-check, 256KiB to 1GiB")
	parse.Var(f, &o.gets, "check-gets", "10000", parse.IntIn(1, math.MaxInt32), "`number` of small GETs that --rdma-check compares, for each transport and ordering")
}

func (o *rdmaCheckOptions) validate(c *cobra.Command) error {
	for _, name := range []string{"s3-endpoint", "adapter", "transport", "dc-key", "pkey", "check-size", "check-gets"} {
		if c.Flags().Changed(name) && !o.on {
			return usage(fmt.Errorf("--%s needs --rdma-check", name))
		}
	}
	if o.size < hwcheck.MinSize || o.size > hwcheck.MaxSize {
		return usage(fmt.Errorf("--check-size: read %s, expected 256KiB to 1GiB", config.FormatSize(o.size)))
	}
	return nil
}

func (o *rdmaCheckOptions) options(r reached, progress func(string)) hwcheck.Options {
	cfg := o.client
	cfg.Endpoint = parse.WithoutUser(cfg.Endpoint)
	cfg.AccessKey, cfg.SecretKey = r.accessKey, r.secretKey
	cfg.SessionToken, cfg.Region = r.sessionToken, r.region
	verified := cfg.Endpoint
	if verified == "" && len(r.s3) > 0 {
		verified = r.s3[0]
	}
	cfg.TLS = r.tlsConfig(verified)
	cfg.Transport = map[string]client.Transport{"dc": client.TransportDC, "rc": client.TransportRC}[o.transport]
	return hwcheck.Options{Client: cfg, Size: int(o.size), Gets: o.gets, Progress: progress}
}

// judgeRDMACheck returns the exit status for a report, which may be nil.
func judgeRDMACheck(r *hwcheck.Report) error {
	if r == nil {
		return nil
	}
	if n := r.Count(hwcheck.Fail); n > 0 {
		return &exitError{exitMismatch, fmt.Errorf("the RDMA check found a mismatch in %s; please send the archive", plural.Count(n, "row"))}
	}
	if n := r.Count(hwcheck.Unknown); n > 0 {
		return &exitError{exitUnchecked, fmt.Errorf("the RDMA check is incomplete: %s could not run", plural.Count(n, "row"))}
	}
	return nil
}
