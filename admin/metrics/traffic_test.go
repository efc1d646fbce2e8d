package metrics

import (
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/internal/edge/meter"
	"objstore/s3/rdma"
)

func TestEveryRefusalOfRDMACountsAsADecline(t *testing.T) {
	m, err := New(prometheus.NewRegistry(), false)
	if err != nil {
		t.Fatal(err)
	}
	for _, outcome := range []string{rdma.Served, rdma.Failed, rdma.S3Error, rdma.Declined, rdma.Denied, rdma.Malformed} {
		m.S3RDMA("GetObject", outcome, "reason")
	}
	if got := m.Meter().Read().Events; !maps.Equal(got, map[meter.Event]uint64{{Kind: meter.Decline, Reason: "reason"}: 3}) {
		t.Errorf("events: %v", got)
	}
}
