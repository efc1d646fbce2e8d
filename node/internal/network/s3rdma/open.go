package s3rdma

import (
	"context"
	"errors"
	"fmt"

	"objstore/internal/verbs"
	s3rc "objstore/s3/rdma/rc"
	"objstore/shard/dc"
	"objstore/shard/rc"
)

// openClientRDMA opens the adapters, for DC and for connections, over one staging memory, and returns the connections; nil
// where none can be made. With neither, it has said why. A port that was named has to be fit for one of the two.
func (s *Service) openClientRDMA(ctx context.Context, c *clientRDMA, cfg dc.Config, near []verbs.DeviceInfo) (*s3rc.Connections, error) {
	withPlacement := cfg
	_, additional := s.deps.Settings.PlacementBytes()
	withPlacement.StagingBytes += additional
	var dcErr error
	if c.fabric, dcErr = dc.Open(ctx, withPlacement, s.fabricEvent); dcErr == nil {
		s.closing(c.fabric.Close)
	} else if len(cfg.Ports) > 0 && !lacksDC(dcErr) {
		return nil, ConfigError{fmt.Errorf("OBJ_S3_RDMA_DEVICES: %w", dcErr)}
	}
	staging, err := s.stagingFor(c.fabric, cfg.StagingBytes, near)
	if err == nil {
		c.conns, err = rc.Open(ctx, rc.Config{Ports: cfg.Ports, Classes: cfg.Classes, PKey: cfg.PKey, EthernetOnly: cfg.EthernetOnly,
			Timeout: cfg.Timeout, Buffers: cfg.Buffers, Paths: cfg.Paths}, staging, s.connectionEvent)
	}
	switch {
	case err == nil:
	case len(cfg.Ports) > 0:
		return nil, ConfigError{fmt.Errorf("OBJ_S3_RDMA_DEVICES: %w", err)}
	case c.fabric == nil && lacksDC(dcErr):
		s.sayNoRDMA(err)
		return nil, nil
	case c.fabric == nil:
		s.sayNoRDMA(errors.Join(dcErr, err))
		return nil, nil
	default:
		s.deps.Log.Warn("S3 over RDMA uses DC only: RC connections are unavailable", "reason", err)
		return nil, nil
	}
	if dcErr != nil && !lacksDC(dcErr) {
		s.deps.Log.Warn("S3 over RDMA uses RC connections only: DC is unavailable", "reason", dcErr)
	}
	s.closing(c.conns.Close)
	limit, err := readConnectionLimit()
	if err != nil {
		return nil, err
	}
	connections := s3rc.New(ctx, s.deps.Self, c.conns, limit)
	s.closing(connections.Close)
	return connections, nil
}

// lacksDC reports an error that says no more than that DC is not to be had here.
func lacksDC(err error) bool {
	return errors.Is(err, dc.ErrNoDC) || errors.Is(err, verbs.ErrBuiltWithout) ||
		errors.Is(err, verbs.ErrLibraryAbsent) || errors.Is(err, verbs.ErrLibraryTooOld)
}

// stagingFor is the DC fabric's staging memory, or memory of its own near the given adapters.
func (s *Service) stagingFor(f *dc.Fabric, bytes int64, near []verbs.DeviceInfo) (*dc.Staging, error) {
	if f != nil {
		return f.Staging(), nil
	}
	staging, err := dc.NewStaging(bytes, near...)
	if err == nil {
		s.closing(staging.Close)
	}
	return staging, err
}
