package diagnose

import (
	"context"
	"fmt"
	"slices"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

const (
	speedShardBytes    = 4 << 20
	minMeasurementTime = 100 * time.Millisecond // the least that a node accepts
	maxMeasurementTime = 500 * time.Millisecond

	tcp  = "tcp"
	rdma = "rdma"
)

// speedTest is speedtest.json.
type speedTest struct {
	Note    string        `json:"note,omitempty"` // why it did not run, or not between all nodes
	Results []measurement `json:"results"`

	After []*aftermath `json:"after,omitempty"`
}

// aftermath is what the speed test did to one node that has adapters.
type aftermath struct {
	Node     uint32            `json:"node"`
	Counters map[string]uint64 `json:"counter_growth"` // by "device:port counter"
	RDMA     *admin.RDMAInfo   `json:"rdma,omitempty"`
}

type measurement struct {
	admin.SpeedResult
	Emulated bool `json:"emulated"` // RDMA on an emulated adapter: the speed says nothing about hardware
}

// planSpeedTest lists the measurements between all pairs of nodes. Each round pairs every node with the one a fixed
// distance ahead, so a test that runs out of time has covered the nodes evenly.
func planSpeedTest(nodes []*node, limit time.Duration) []measurement {
	var plan []measurement
	for distance := 1; distance < len(nodes); distance++ {
		for _, op := range []string{"write", "read"} {
			for i, from := range nodes {
				to := nodes[(i+distance)%len(nodes)]
				m := measurement{}
				m.SpeedRequest = admin.SpeedRequest{From: from.ID, To: to.ID, Op: op, Transport: tcp, Size: speedShardBytes}
				plan = append(plan, m)
				if from.report.RDMA != nil && to.report.RDMA != nil {
					m.Transport, m.Emulated = rdma, from.emulatedRail() || to.emulatedRail()
					plan = append(plan, m)
				}
			}
		}
	}
	for i := range plan {
		share := (limit * 3 / 4 / time.Duration(len(plan))).Truncate(time.Millisecond) // the rest is for setting up
		plan[i].Duration = min(max(share, minMeasurementTime), maxMeasurementTime)
	}
	return plan
}

func (a *Archive) runSpeedTest(ctx context.Context) {
	nodes := slices.DeleteFunc(slices.Clone(a.nodes), func(n *node) bool { return n.unreachable != nil || n.cutOff })
	switch {
	case a.opts.SpeedTime == 0:
		a.speed.Note = "Not run: --no-speedtest was given."
		return
	case len(nodes) < 2:
		a.speed.Note = "Not run: it needs two nodes that reach each other."
		return
	case ctx.Err() != nil:
		return
	}
	plan := planSpeedTest(nodes, a.opts.SpeedTime)
	expected := min(plan[0].Duration*time.Duration(len(plan))*4/3, a.opts.SpeedTime)
	a.opts.Progress(fmt.Sprintf("Running a speed test for about %s. It loads the network, one pair of nodes at a time; --no-speedtest leaves it out.",
		expected.Round(time.Second)))
	var err error
	if a.speed, err = measure(ctx, plan, a.opts.SpeedTime, a.client.Speed); err != nil {
		a.speed.Note = "Not run: " + explain(err)
		a.miss("", "the speed test", err)
		return
	}
	a.readAfterSpeedTest(ctx, nodes)
}

// measure runs a plan until it is done or limit has passed. A measurement that fails is a result.
func measure(ctx context.Context, plan []measurement, limit time.Duration, speed func(context.Context, admin.SpeedRequest) (admin.SpeedResult, error)) (speedTest, error) {
	var test speedTest
	for began := time.Now(); len(test.Results) < len(plan) && ctx.Err() == nil; {
		if time.Since(began) >= limit {
			test.Note = fmt.Sprintf("Stopped at its time limit after %d of %d measurements. objstore admin speedtest net measures all pairs.", len(test.Results), len(plan))
			break
		}
		m := plan[len(test.Results)]
		result, err := ask(ctx, func(ctx context.Context) (admin.SpeedResult, error) { return speed(ctx, m.SpeedRequest) })
		switch {
		case oerr.Is(err, oerr.PermissionDenied) && len(test.Results) == 0:
			return test, err
		case err != nil:
			m.Carried, m.Error = map[string]uint64{}, explain(err)
		default:
			m.SpeedResult = result
		}
		test.Results = append(test.Results, m)
	}
	return test, nil
}

// readAfterSpeedTest records what the load did to the nodes: failed paths, new log messages, and counters such as retransmissions.
func (a *Archive) readAfterSpeedTest(ctx context.Context, nodes []*node) {
	nodes = slices.DeleteFunc(nodes, func(n *node) bool { return len(n.adapters()) == 0 })
	eachNode(ctx, nodes, func(ctx context.Context, n *node) {
		after, err := n.askReport(ctx)
		if err == nil && !after.Started.Equal(n.report.Started) {
			err = fmt.Errorf("the node restarted at %s", after.Started.Format(time.RFC3339))
		}
		if err != nil {
			a.miss(n.Name, "counters and RDMA log after the speed test", err)
			return
		}
		n.report.RDMALog = after.RDMALog
		n.after = &aftermath{n.ID, growth(counters(n.report.Machine), counters(after.Machine)), after.RDMA}
	})
	for _, n := range nodes {
		if n.after != nil {
			a.speed.After = append(a.speed.After, n.after)
		}
	}
}

func counters(m *admin.MachineReport) map[string]uint64 {
	all := map[string]uint64{}
	if m == nil {
		return all
	}
	for _, adapter := range m.Adapters {
		for _, port := range adapter.Ports {
			for name, value := range port.Counters {
				all[fmt.Sprintf("%s:%d %s", adapter.Name, port.Number, name)] = value
			}
		}
	}
	return all
}

// growth returns the counters that were read both times and have grown.
func growth(before, after map[string]uint64) map[string]uint64 {
	grown := map[string]uint64{}
	for name, old := range before {
		if after[name] > old {
			grown[name] = after[name] - old
		}
	}
	return grown
}
