package placement

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/test/testdoc"
)

var update = flag.Bool("update", false, "rewrite the table in the docs")

// The node of docs/operations/plan.md, and the costs that scripts/bench/README.md states. Rates are
// in bytes per second.
const (
	nodeCores, nodeDrives = 64, 12
	driveBytes            = 30e12
	driveRead, driveWrite = 6e9, 3e9
	portRate              = 0.8 * 100e9

	rebuildCPU   = 15.0 / (1 << 30)  // seconds per byte
	checkCPU     = 0.55 / (1 << 30)  // seconds per byte
	rebuildWait  = 0.003 / (1 << 20) // seconds per byte, for drives and the network
	checkWait    = 0.001 / (1 << 20)
	checkStreams = 8
	shardBytes   = 2 << 20
	leaderMove   = 75e-6  // seconds per shard; each target node has its own scan
	leaderRefill = 250e-6 // seconds per shard, on one core
)

// demand adds up how many seconds each part of a cluster is busy.
type demand map[part]float64

type part struct {
	resource string
	id       uint32
}

// addRebuild adds the work of one slot.
func (d demand) addRebuild(v *cluster.View, m cluster.SlotMove, bytes, streams float64) {
	pg := &v.PGs[m.PG]
	sources := slices.DeleteFunc(slices.Clone(pg.Drives), func(id ident.Drive) bool { return id == m.From })
	reads := float64(pg.Profile.K)
	for _, id := range sources {
		read := bytes * reads / float64(len(sources))
		d[part{"a source drive", uint32(id)}] += read / driveRead
		d[part{"a source node's ports", uint32(v.Drives[id].Node)}] += read / portRate
	}
	node := uint32(v.Drives[m.To].Node)
	d[part{"a target drive", uint32(m.To)}] += bytes/driveWrite + bytes/driveRead // it is read back
	d[part{"a target node's ports", node}] += bytes * reads / portRate
	d[part{"a target node's cores", node}] += bytes * rebuildCPU / nodeCores
	d[part{"a target node's streams", node}] += bytes * (rebuildCPU + rebuildWait) / streams
	d[part{"the bucket's leader", node}] += bytes / shardBytes * leaderMove
}

// limit returns the busiest part's resource and time.
func (d demand) limit() (resource string, hours float64) {
	busiest := slices.MaxFunc(slices.Collect(maps.Keys(d)), func(a, b part) int { return cmp.Compare(d[a], d[b]) })
	return busiest.resource, d[busiest] / 3600
}

// fullSize is a cluster at 8+4 in three racks.
type fullSize struct {
	*testCluster
	slotBytes, streams float64
}

func newFullSize(t *testing.T, nodes int) fullSize {
	c := uniform(t, profile(8, 4), nodes, nodeDrives)
	c.exec(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest})
	for i := range nodes {
		c.setRack(ident.Node(i+1), i%3)
	}
	c.converge()
	s, err := config.Load([]string{"OBJ_RDMA_INTERNODE=on"})
	if err != nil {
		t.Fatal(err)
	}
	s = s.Derive(config.Machine{MemoryBytes: 512 << 30, MemlockBytes: config.Unlimited, Cores: nodeCores,
		Drives: nodeDrives, Links: []config.Link{{Device: "a", Mbps: 400_000}, {Device: "b", Mbps: 400_000}}})
	if s.MoveRateBytes != config.Unlimited || s.VerifyRateBytes != 0 {
		t.Fatal("the estimates assume that no byte cap is set by default")
	}
	const streamBytes = 10 << 20
	return fullSize{c, driveBytes * float64(nodes*nodeDrives) / float64(12*len(c.view().PGs)),
		float64(min(int64(s.RepairConcurrency), s.RepairBufferBytes()/streamBytes))}
}

// lose returns the work of the rebuilds that the planner starts, or nil if some are blocked.
func (c fullSize) lose(drives ...ident.Drive) demand {
	c.setOut(true, drives...)
	v, d := c.view(), demand{}
	res := c.plan()
	if len(res.Blocked) > 0 {
		return nil
	}
	for _, m := range res.Moves {
		if v.Drives[m.From].Out {
			d.addRebuild(v, m.SlotMove, c.slotBytes, c.streams)
		}
	}
	return d
}

func (c fullSize) refill(drives ...ident.Drive) demand {
	v, d := c.view(), demand{}
	for _, pg := range v.PGs {
		for _, id := range pg.Drives {
			if slices.Contains(drives, id) {
				d.addRebuild(v, cluster.SlotMove{PG: pg.ID, From: id, To: id}, c.slotBytes, c.streams)
				d[part{resource: "the bucket's leader"}] += c.slotBytes / shardBytes * leaderRefill
			}
		}
	}
	return d
}

func (fullSize) check() demand {
	return demand{
		{resource: "the drive"}:   driveBytes / driveRead,
		{resource: "its streams"}: driveBytes * (checkCPU + checkWait) / checkStreams,
	}
}

//test:generate
func TestAFullSizeClusterRebuildsInHours(t *testing.T) {
	table := "| Event | 12 nodes | Limited by | 24 nodes | Limited by |\n|---|---|---|---|---|\n"
	for _, event := range []struct {
		name     string
		work     func(fullSize) demand
		maxHours float64 // 0 is no target
	}{
		{"A drive dies.", func(c fullSize) demand { return c.lose(1) }, 4},
		{"A drive is checked.", fullSize.check, 4},
		{"A node dies.", func(c fullSize) demand { return c.lose(c.drivesOf(1)...) }, 8},
		{"A replaced drive is refilled.", func(c fullSize) demand { return c.refill(1) }, 0},
		{"A replaced node is refilled.", func(c fullSize) demand { return c.refill(c.drivesOf(1)...) }, 0},
	} {
		table += "| " + event.name + " |"
		for _, nodes := range []int{12, 24} {
			work := event.work(newFullSize(t, nodes))
			if work == nil {
				table += " | It must be replaced. |"
				continue
			}
			resource, hours := work.limit()
			if event.maxHours > 0 && hours > event.maxHours {
				t.Errorf("%s With %d nodes that takes %.1f h, because of %s", event.name, nodes, hours, resource)
			}
			table += fmt.Sprintf(" %.1f h | %s |", hours, resource)
		}
		table += "\n"
	}
	testdoc.Section{Page: "../../docs/operations/plan.md", Name: "rebuild", Command: "make generate"}.Check(t, table, *update)
}
