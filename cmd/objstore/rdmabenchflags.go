package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/client"
	"objstore/internal/config"
	"objstore/internal/machine"
	"objstore/s3/rdma"
)

// rdmaBenchPath holds the flags of rdma-bench that describe the RDMA path to the servers.
type rdmaBenchPath struct {
	transport, trafficClass, serviceLevel, pkey string
	timeout                                     time.Duration
}

func (p *rdmaBenchPath) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&p.transport, "transport", "auto", "dc, rc, or auto for DC where both sides have it")
	f.StringVar(&p.trafficClass, "traffic-class", "auto", "traffic `class`, DSCP×4, 0 to 255; auto is this host's lossless class")
	f.StringVar(&p.serviceLevel, "service-level", "auto", "service `level`, 0 to 15; auto is the priority of the traffic class")
	f.StringVar(&p.pkey, "pkey", "auto", "InfiniBand partition `key`, such as 0x8001; auto is the port's first full membership")
	f.DurationVar(&p.timeout, "request-timeout", client.DefaultTimeout, "how `long` one request may take, 10s to 24h")
}

func (p *rdmaBenchPath) apply(cfg *client.Config) (err error) {
	const maxServiceLevel = 15
	transports := map[string]client.Transport{"auto": client.TransportAny, "dc": client.TransportDC, "rc": client.TransportRC}
	transport, ok := transports[strings.ToLower(p.transport)]
	if !ok {
		return fmt.Errorf("--transport: read %q, expected auto, dc or rc", p.transport)
	}
	if p.timeout < rdma.MinTimeout || p.timeout > rdma.MaxTimeout {
		return fmt.Errorf("--request-timeout: read %s, expected 10s to 24h", p.timeout)
	}
	cfg.Transport, cfg.Timeout = transport, p.timeout
	if cfg.PKey, err = config.ParsePKey(p.pkey); err != nil {
		return fmt.Errorf("--pkey: %w", err)
	}
	if cfg.TrafficClass, err = autoOrNumber("--traffic-class", p.trafficClass, math.MaxUint8); err != nil {
		return err
	}
	cfg.ServiceLevel, err = autoOrNumber("--service-level", p.serviceLevel, maxServiceLevel)
	return err
}

// autoOrNumber reads a flag's value; auto is nil.
func autoOrNumber(flag, text string, limit uint8) (*uint8, error) {
	if strings.EqualFold(text, "auto") {
		return nil, nil
	}
	n, err := strconv.ParseUint(text, 10, 8)
	if err != nil || uint8(n) > limit {
		return nil, fmt.Errorf("%s: read %q, expected auto or a whole number from 0 to %d", flag, text, limit)
	}
	return new(uint8(n)), nil
}

// rdmaBenchMemory reads --memory, in bytes.
func rdmaBenchMemory(text string) (int64, error) {
	if !strings.EqualFold(text, "auto") {
		return config.ParseSize(text)
	}
	m, err := machine.Read(0)
	return max(m.MemoryBytes/2, 1<<30), err
}
