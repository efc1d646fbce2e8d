package overview

import (
	"fmt"
	"strings"
	"testing"

	"objstore/admin"
)

func TestTiles(t *testing.T) {
	protection := func(state admin.ProtectionState) func(*admin.Info) {
		return func(i *admin.Info) { i.Protection = admin.Protection{State: state, Text: "Because."} }
	}
	stored := func(s admin.Stored) func(*admin.Info) { return func(i *admin.Info) { i.Stored = &s } }
	rdmaOn := turnOnRDMA
	pathDown := func(i *admin.Info) {
		turnOnRDMA(i)
		i.RDMA[0].Peers[0].Transport, i.RDMA[0].Peers[0].State = "tcp", "circuit_open"
	}
	serving := func(i *admin.Info) {
		for n := range i.S3RDMA {
			i.S3RDMA[n].State, i.S3RDMA[n].Ports = admin.S3RDMAServing, []admin.S3RDMAPort{{Up: true}}
		}
	}
	peer := func(rdma, tcp float64) *admin.NodeTraffic {
		return &admin.NodeTraffic{Peers: []admin.PeerTraffic{{RDMA: admin.Flow{BytesPerSecond: rdma}, TCP: admin.Flow{BytesPerSecond: tcp}}}}
	}
	for _, c := range []struct {
		change  func(*admin.Info)
		traffic *admin.NodeTraffic
		want    string
	}{
		{func(*admin.Info) {}, nil, "raw: 400 GiB: 160 GiB used (40%)"},
		{func(i *admin.Info) { stopNode(i, 1) }, nil, "raw: 400 GiB: 120 GiB of 300 GiB used. The rest is unknown."},
		{func(i *admin.Info) { i.Drives[0].State, i.Drives[0].FreeBytes = admin.StateMissing, 0 }, nil, "raw: 400 GiB: 120 GiB of 300 GiB used"},
		{func(*admin.Info) {}, nil, "usable: 110 GiB: Limited by drive 1 (n1).\n"},
		{func(i *admin.Info) { i.Usable.Bytes = 0 }, nil, "usable: 0 B: Limited by drive 1"},
		{func(i *admin.Info) { i.Usable = nil }, nil, "usable: Unknown"},
		{func(i *admin.Info) { i.Usable.UnmeasuredDrives = 1 }, nil, "usable: 110 GiB: Limited by drive 1 (n1). Estimated without 1 drive"},
		{func(i *admin.Info) { i.Nodes[1].Internode = "10.0.0.1:9012" }, nil, "usable: 110 GiB: Limited by drive 1 (n1). Too high if"},
		{func(i *admin.Info) { stopNode(i, 1) }, nil, "up: 3 of 4: 3 of 4 drives"},
		{protection(admin.ProtectionFull), nil, "protection: Full: Because.\n"},
		{protection(admin.ProtectionReduced), nil, "protection: Reduced: Because."},
		{protection(admin.ProtectionLost), nil, "protection: Data lost"},
		{func(*admin.Info) {}, nil, "protection: Unknown"},
		{stored(admin.Stored{Objects: 1200, Bytes: 3 * gib, Complete: true}), nil, "stored: 3.0 GiB: 1,200 objects."},
		{stored(admin.Stored{Complete: true}), nil, "stored: 0 B: 0 objects."},
		{stored(admin.Stored{Objects: 1, Bytes: gib}), nil, "stored: 1.0 GiB: At least 1 object."},
		{stored(admin.Stored{}), nil, "stored: Unknown"},
		{func(*admin.Info) {}, nil, "stored: Unknown"},
		{func(*admin.Info) {}, peer(0, 9), "rdma: Off: TCP carries all data."},
		{func(i *admin.Info) { stopNode(i, 1) }, peer(0, 9), "rdma: Off: No node that answered uses it."},
		{rdmaOn, nil, "rdma: Unknown"},
		{func(i *admin.Info) {
			rdmaOn(i)
			i.RDMA[0].Rails[0].Up = false
		}, peer(0, 0), "rdma: Impaired"},
		{func(i *admin.Info) {
			rdmaOn(i)
			i.RDMA = i.RDMA[:3]
		}, peer(9, 0), "rdma: Impaired: Between nodes: TCP fallback on 6 of 12 paths."},
		{pathDown, peer(9, 0), "rdma: Impaired"},
		{func(i *admin.Info) {
			pathDown(i)
			i.RDMA[0].Fallback = "require"
		}, peer(9, 0), "rdma: Failing"},
		{func(i *admin.Info) {
			pathDown(i)
			stopNode(i, 2)
		}, peer(9, 0), "rdma: Unknown: Some nodes do not respond."},
		{rdmaOn, &admin.NodeTraffic{Fallbacks: []admin.ReasonCount{{Reason: "ended", Recent: 2}}}, "rdma: Ready"},
		{rdmaOn, peer(0, 0), "rdma: Ready: Between nodes: RDMA is ready, with no traffic yet."},
		{rdmaOn, peer(1, 999), "rdma: Ready: Between nodes: RDMA is ready, but most shards are small."},
		{rdmaOn, peer(999, 1), "rdma: In use: Between nodes: RDMA carries the data."},
		{serving, peer(0, 9), "rdma: Ready: Clients to nodes:"},
		{serving, &admin.NodeTraffic{ClientRDMA: admin.Flow{BytesPerSecond: 3}}, "rdma: In use: Clients to nodes: RDMA carries the data."},
		{func(*admin.Info) {}, &admin.NodeTraffic{Declines: []admin.ReasonCount{{Total: 2, Recent: 2}}}, "rdma: Impaired"},
		{rdmaOn, &admin.NodeTraffic{Fallbacks: []admin.ReasonCount{{Total: 9, Recent: 2}}}, "rdma: Impaired: Between nodes: Some shards fell back to TCP."},
		{rdmaOn, &admin.NodeTraffic{Fallbacks: []admin.ReasonCount{{Total: 9}}}, "rdma: Ready"},
	} {
		info := testInfo(4, 1)
		c.change(info)
		var traffic *admin.Traffic
		if c.traffic != nil {
			traffic = &admin.Traffic{Nodes: []admin.NodeTraffic{*c.traffic, {Node: 2}, {Node: 3}, {Node: 4}}}
			traffic.Nodes[0].Node = 1
		}
		var got strings.Builder
		for _, tile := range newTiles(info, traffic) {
			fmt.Fprintf(&got, "%s: %s: %s\n", tile.ID, tile.Value, tile.Detail)
		}
		if !strings.Contains(got.String(), c.want) {
			t.Errorf("want %q in\n%s", c.want, &got)
		}
	}
}
