package main

import (
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"objstore/client"
	"objstore/internal/base/machine"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/s3/rdma"
)

// rdmaBenchPath holds the flags of rdma-bench that describe the RDMA path to the servers.
type rdmaBenchPath struct {
	transport                  string
	trafficClass, serviceLevel int // or config.Auto
	pkey                       uint16
	timeout                    time.Duration
	strictOrdering             bool
}

func (p *rdmaBenchPath) flags(c *cobra.Command) {
	const maxServiceLevel = 15
	f := c.Flags()
	parse.Var(f, &p.transport, "transport", "auto", parse.Choice("auto", "dc", "rc"), "dc, rc, or auto to use DC if both sides support it")
	parse.Var(f, &p.trafficClass, "traffic-class", "auto", parse.OrAuto(config.Auto, parse.IntIn(0, math.MaxUint8)), "traffic `class`, DSCP×4 plus 2 for ECN, 0 to 255; auto is this host's lossless class")
	parse.Var(f, &p.serviceLevel, "service-level", "auto", parse.OrAuto(config.Auto, parse.IntIn(0, maxServiceLevel)), "service `level`, 0 to 15; auto is the priority of the traffic class")
	parse.Var(f, &p.pkey, "pkey", "auto", config.ParsePKey, "InfiniBand partition `key`, such as 0x8001; auto is the port's first full membership")
	parse.Var(f, &p.timeout, "request-timeout", parse.FormatDuration(client.DefaultTimeout), parse.DurationIn(rdma.MinTimeout, rdma.MaxTimeout),
		"`time` limit for one request, 10s to 24h")
	parse.BoolVar(f, &p.strictOrdering, "strict-ordering", false, "register the buffers without relaxed PCIe ordering")
}

func (p *rdmaBenchPath) apply(cfg *client.Config) {
	transports := map[string]client.Transport{"auto": client.TransportAny, "dc": client.TransportDC, "rc": client.TransportRC}
	cfg.Transport = transports[p.transport]
	cfg.Timeout = p.timeout
	cfg.PKey = p.pkey
	cfg.StrictOrdering = p.strictOrdering
	if p.trafficClass != config.Auto {
		cfg.TrafficClass = new(uint8(p.trafficClass))
	}
	if p.serviceLevel != config.Auto {
		cfg.ServiceLevel = new(uint8(p.serviceLevel))
	}
}

// rdmaBenchVia reads --via.
func rdmaBenchVia(text string) ([]string, error) {
	via, err := parse.List(parse.Choice("http", "rdma", "both"))(text)
	if slices.Contains(via, "both") {
		via = []string{"http", "rdma"}
	}
	return via, err
}

// rdmaBenchMemory resolves --memory, in bytes.
func rdmaBenchMemory(given int64) (int64, error) {
	if given != config.Auto {
		return given, nil
	}
	m, err := machine.Read(0)
	return max(m.MemoryBytes/2, 1<<30), err
}
