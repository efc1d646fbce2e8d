package condition_test

import (
	"testing"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
)

type clientPorts = []admin.S3RDMAPort

func dcPort(layer string, mtu int) admin.S3RDMAPort {
	return admin.S3RDMAPort{Name: "mlx5_0:1", Up: true, Initiators: 64, MTUBytes: mtu, Link: &admin.S3RDMALink{Layer: layer}}
}

func TestStatusNamesTheNodesWhoseRDMAMTUDiffers(t *testing.T) {
	const differs = "the RDMA MTU of the Ethernet ports differs between nodes: "
	large, small := dcPort("Ethernet", 4096), dcPort("Ethernet", 1024)
	withoutDC, older := small, small
	withoutDC.Initiators = 0
	older.Link = nil
	for name, c := range map[string]struct {
		nodes int
		usual clientPorts
		odd   map[ident.Node]clientPorts
		want  string
	}{
		"equal":   {4, clientPorts{large}, nil, ""},
		"one":     {4, clientPorts{large}, map[ident.Node]clientPorts{3: {small}}, "1024 on node n3; 4096 on nodes n1, n2 and n4"},
		"a tie":   {4, clientPorts{large}, map[ident.Node]clientPorts{3: {small}, 4: {small}}, "4096 on nodes n1 and n2; 1024 on nodes n3 and n4"},
		"of many": {24, clientPorts{large}, map[ident.Node]clientPorts{17: {small}}, "1024 on node n17; 4096 on nodes n1, n10, n11 and 20 more"},
		"one of two ports": {4, clientPorts{large, large}, map[ident.Node]clientPorts{2: {large, small}},
			"1024 and 4096 on node n2; 4096 on nodes n1, n3 and n4"},
		"fewer ports":             {4, clientPorts{large, large}, map[ident.Node]clientPorts{2: {large}}, ""},
		"two networks everywhere": {4, clientPorts{large, small}, map[ident.Node]clientPorts{2: {small, large}}, ""},
		"another link layer":      {4, clientPorts{small}, map[ident.Node]clientPorts{2: {small, dcPort("InfiniBand", 4096)}}, ""},
		"unknown or negotiated": {6, clientPorts{large},
			map[ident.Node]clientPorts{1: nil, 2: {withoutDC}, 3: {older}, 4: {dcPort("Ethernet", 0)}}, ""},
	} {
		s := newSim(t, standard(c.nodes))
		for i := range ident.Node(c.nodes) {
			ports, odd := c.odd[i+1]
			if !odd {
				ports = c.usual
			}
			s.reports[i+1] = func(r *condition.Report) { r.S3RDMA.Ports = ports }
		}
		got := ""
		for _, f := range s.info().Health.All() {
			if f.Kind == admin.KindSettingsDiffer {
				got += f.Text
			}
		}
		if (c.want == "" && got != "") || (c.want != "" && got != differs+c.want) {
			t.Errorf("%s: %q, expected %q", name, got, c.want)
		}
	}
}

func TestStatusSendsTheOperatorToTheNodeThatRDMAFaultsShare(t *testing.T) {
	for name, c := range map[string]struct {
		failing  map[ident.Node][]uint32
		railDown ident.Node
		want     string
	}{
		"one pair": {map[ident.Node][]uint32{1: {3, 3}, 3: {1}}, 0,
			"RDMA is failing on the link between nodes n1 and n3. On nodes n1 and n3, run"},
		"a common peer": {map[ident.Node][]uint32{1: {3}, 2: {3}}, 0,
			"RDMA is failing on the links between node n3 and nodes n1 and n2. On node n3, run"},
		"a common sender": {map[ident.Node][]uint32{2: {1, 3, 4}}, 0,
			"RDMA is failing on the links between node n2 and nodes n1, n3 and n4. On node n2, run"},
		"nothing in common": {map[ident.Node][]uint32{1: {2}, 3: {4}}, 0,
			"RDMA is failing on the link between nodes n1 and n2 and 1 other link. On nodes n1 and n2, run"},
		"a rail that is down": {map[ident.Node][]uint32{1: {3}}, 3,
			"RDMA rail mlx5_0:1 is down on node n3, and 1 more RDMA fault. On node n3, run"},
	} {
		s := newSim(t, standard(4))
		for id := ident.Node(1); id <= 4; id++ {
			s.reports[id] = func(r *condition.Report) {
				r.RDMA = &admin.RDMAInfo{Node: uint32(id), Rails: []admin.RDMARail{{Rail: "mlx5_0:1", Up: id != c.railDown}}}
				for _, peer := range c.failing[id] {
					r.RDMA.Peers = append(r.RDMA.Peers, admin.RDMAPeer{Node: peer, State: "circuit_open"})
				}
			}
		}
		h := s.info().Health
		if got := h.Summary + ". " + h.NextAction; got != c.want+": objstore pfc-check host" {
			t.Errorf("%s: %q, expected %q", name, got, c.want)
		}
	}
}

func TestStatusTellsAPortsFailureFromItsClients(t *testing.T) {
	used, unused := &admin.S3RDMAPaths{Bytes: 1}, &admin.S3RDMAPaths{}
	for name, c := range map[string]struct {
		port         admin.S3RDMAPort
		rails        []admin.RDMARail
		clientFaults int
		want         string // the only finding
	}{
		"faulty clients": {port: admin.S3RDMAPort{Up: true, Paths: used}, clientFaults: 3,
			want: "healthy: requests through node n2 fail for causes that point to their clients"},
		"cut off": {port: admin.S3RDMAPort{Up: true, Paths: &admin.S3RDMAPaths{CutOff: true, Silent: true}}, clientFaults: 3,
			want: "degraded: RDMA port mlx5_0:1 reaches no client and no other node on node n2"},
		"down":       {port: admin.S3RDMAPort{Paths: used}, want: "degraded: RDMA port mlx5_0:1 is down on node n2"},
		"never used": {port: admin.S3RDMAPort{Paths: unused}},
		"also a rail": {port: admin.S3RDMAPort{Paths: used}, rails: []admin.RDMARail{{Rail: "mlx5_0:1@10.0.0.2"}},
			want: "degraded: RDMA rail mlx5_0:1@10.0.0.2 is down on node n2"},
	} {
		c.port.Name = "mlx5_0:1"
		s := caseSim(t, func(s *sim) {
			s.reports[2] = func(r *condition.Report) {
				r.S3RDMA = admin.S3RDMAInfo{Node: 2, State: admin.S3RDMAServing, Ports: clientPorts{c.port}}
				r.RDMA = &admin.RDMAInfo{Node: 2, Rails: c.rails}
				r.ClientFaults = c.clientFaults
			}
		})
		got := ""
		for _, f := range s.info().Health.All() {
			got += string(f.Status) + ": " + f.Text
		}
		if got != c.want {
			t.Errorf("%s: %q, expected %q", name, got, c.want)
		}
	}
}
