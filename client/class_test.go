package client

import (
	"context"
	"errors"
	"testing"

	"objstore/internal/fabric"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

func TestTheClassComesFromConfigThenNodeThenHost(t *testing.T) {
	host := func(_ context.Context, netdev string, trafficClass, serviceLevel int) (fabric.Class, error) {
		switch {
		case trafficClass != fabric.Auto:
			return fabric.Class{TrafficClass: trafficClass, ServiceLevel: max(serviceLevel, 0)}, nil
		case netdev == "lossy":
			return fabric.Class{}, errors.New("PFC is off")
		}
		return fabric.Class{TrafficClass: 104, ServiceLevel: 3}, nil
	}
	alone := resolveClass(t.Context(), host, Config{}, verbs.GIDEntry{Type: verbs.GIDTypeRoCEv2, NetDev: "lossless"})
	if path := alone.mark(verbs.Path{}); path.TrafficClass != 104 || path.SL != 3 {
		t.Errorf("without a node's class: %+v", path)
	}
	for _, c := range []struct {
		netdev       string
		kind         verbs.GIDType
		cfg          Config
		class, level uint8
	}{
		{"lossless", verbs.GIDTypeRoCEv2, Config{}, 160, 5},
		{"lossless", verbs.GIDTypeRoCEv2, Config{TrafficClass: new(uint8(160))}, 160, 5},
		{"lossless", verbs.GIDTypeRoCEv2, Config{TrafficClass: new(uint8(0))}, 0, 0},
		{"lossy", verbs.GIDTypeRoCEv2, Config{}, 160, 5},
		{"lossy", verbs.GIDTypeRoCEv2, Config{ServiceLevel: new(uint8(1))}, 160, 1},
		{"ib0", verbs.GIDTypeIB, Config{}, 160, 5},
	} {
		got := resolveClass(t.Context(), host, c.cfg, verbs.GIDEntry{Type: c.kind, NetDev: c.netdev})
		got.node = &rdma.PathOptions{TrafficClass: 160, ServiceLevel: 5}
		path := got.mark(verbs.Path{})
		if path.TrafficClass != c.class || path.SL != c.level || (got.warning != nil) != (c.netdev == "lossy") {
			t.Errorf("%+v: class %d, level %d, warning %v", c, path.TrafficClass, path.SL, got.warning)
		}
	}
}
