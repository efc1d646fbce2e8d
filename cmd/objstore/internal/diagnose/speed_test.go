package diagnose

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
)

func nodesWithRDMA(n int) []*node {
	var nodes []*node
	for i := range n {
		nodes = append(nodes, &node{NodeInfo: admin.NodeInfo{ID: uint32(i + 1)}, report: admin.NodeReport{RDMA: &admin.RDMAInfo{}}})
	}
	return nodes
}

// elapse waits in a synctest bubble.
func elapse(d time.Duration) { <-time.After(d) }

func TestTheSpeedTestOfALargeClusterEndsInTimeAndCoversEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 100
		began := time.Now()
		test, err := measure(t.Context(), planSpeedTest(nodesWithRDMA(nodes), time.Minute), time.Minute,
			func(_ context.Context, r admin.SpeedRequest) (admin.SpeedResult, error) {
				elapse(r.Duration + 20*time.Millisecond)
				return admin.SpeedResult{SpeedRequest: r}, nil
			})
		if took := time.Since(began); err != nil || took > time.Minute+time.Second || !strings.Contains(test.Note, "of 39600 measurements") {
			t.Errorf("took %s: %v, %q", took, err, test.Note)
		}
		type role struct {
			node            uint32
			end, op, method string
		}
		covered := map[role]bool{}
		for _, m := range test.Results {
			covered[role{m.From, "from", m.Op, m.Transport}], covered[role{m.To, "to", m.Op, m.Transport}] = true, true
		}
		if len(covered) != nodes*8 {
			t.Errorf("%d combinations of node, end, operation and transport were measured, want %d", len(covered), nodes*8)
		}
	})
}

func TestMeasurementsThatHangAreResultsAndEndInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		test, err := measure(t.Context(), planSpeedTest(nodesWithRDMA(4), time.Minute), time.Minute,
			func(ctx context.Context, _ admin.SpeedRequest) (admin.SpeedResult, error) {
				<-ctx.Done()
				return admin.SpeedResult{}, errors.New("stalled")
			})
		if took := time.Since(began); err != nil || took > time.Minute+callTimeout || test.Results[0].Error != "stalled" || test.Results[0].To != 2 {
			t.Errorf("took %s: %v, %+v", took, err, test)
		}
	})
}

func TestRDMAIsMeasuredOnlyWhereItIsOnAndMarkedIfEitherEndIsEmulated(t *testing.T) {
	nodes := nodesWithRDMA(4)
	nodes[0].report.RDMA = nil
	nodes[1].report.RDMA.Rails = []admin.RDMARail{{Rail: "rxe0:1", Soft: true}}
	nodes[2].report.RDMA.Rails = []admin.RDMARail{{Rail: "mlx5_0:1"}}
	nodes[2].report.Machine = &admin.MachineReport{Adapters: []admin.Adapter{{Name: "mlx5_0"}, {Name: "rxe0", Emulated: true}}}
	counts := map[string]int{}
	for _, m := range planSpeedTest(nodes, time.Minute) {
		counts[m.Transport]++
		if (m.Transport == rdma && (m.From == 1 || m.To == 1)) || m.Emulated != (m.Transport == rdma && (m.From == 2 || m.To == 2)) {
			t.Errorf("%+v", m)
		}
	}
	if counts[tcp] != 24 || counts[rdma] != 12 {
		t.Error(counts)
	}
}

func TestGrowthLeavesOutCountersThatWereResetOrNotRead(t *testing.T) {
	got := growth(map[string]uint64{"grew": 1, "same": 2, "reset": 9, "gone": 1}, map[string]uint64{"grew": 5, "same": 2, "reset": 1, "new": 7})
	if !maps.Equal(got, map[string]uint64{"grew": 4}) {
		t.Error(got)
	}
}
