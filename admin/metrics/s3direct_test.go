package metrics

import (
	"bytes"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/admin/table"
)

func TestTheShareOfDirectPlacementIsShownWhereItIsOn(t *testing.T) {
	d := &admin.S3RDMADirect{All: 7, Partly: 1, PlacedBytes: 900, GatewayBytes: 100, Orders: 12, NotPlaced: map[string]int64{"busy": 2, "silent": 1}, ServedBytes: 50,
		Served: map[string]int64{"completed": 3}, ServedRefused: map[string]int64{"late": 4}, NotPlacedBytes: map[string]int64{"failed": 0, "hot": 100}}
	var b bytes.Buffer
	i := admin.Info{S3RDMA: []admin.S3RDMAInfo{{Node: 2, State: admin.S3RDMAServing, Direct: d}, {Node: 3, State: admin.S3RDMAServing}}}
	if err := table.Info(&b, &i); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"DIRECT PLACEMENT", "90.0 %", "3 transfers", "gateways: hot 100"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, b.String())
		}
	}
	reg := prometheus.NewRegistry()
	if err := complete(Sources{S3RDMA: func() *S3RDMAStats { return &S3RDMAStats{Direct: d} }}).Register(reg); err != nil {
		t.Fatal(err)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			got[f.GetName()] += m.GetCounter().GetValue()
		}
	}
	for name, want := range map[string]float64{"gets_total": 8, "bytes_total": 1000, "orders_total": 12, "not_placed_total": 3, "served_bytes_total": 50,
		"served_total": 3, "served_not_placed_total": 4, "not_placed_bytes_total": 100} {
		if name = "objstore_s3_rdma_direct_" + name; got[name] != want {
			t.Errorf("%s is %v, expected %v", name, got[name], want)
		}
	}
	if (&admin.S3RDMADirect{}).Share() != 0 {
		t.Error("a share of nothing")
	}
}
