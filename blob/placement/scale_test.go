package placement

import (
	"maps"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
)

func large(tb testing.TB) *testCluster {
	return newCluster(tb, profile(8, 4), cluster.MaxPGs, slices.Repeat([][]uint64{equal(12)}, 100)...)
}

// rebuildTraffic returns the slots that the busiest node and the mean surviving node read and write. A target reads the
// first k surviving shards.
func rebuildTraffic(v *cluster.View, moves []Move) (most, mean float64) {
	traffic, alive := map[ident.Node]float64{}, map[ident.Node]bool{}
	for _, m := range moves {
		pg := v.PGs[m.PG]
		traffic[v.Drives[m.To].Node] += float64(pg.Profile.K) + 1
		for _, id := range slices.DeleteFunc(slices.Clone(pg.Drives), func(id ident.Drive) bool { return v.Drives[id].Out })[:pg.Profile.K] {
			traffic[v.Drives[id].Node]++
		}
	}
	for _, d := range v.Drives {
		if !d.Out {
			alive[d.Node] = true
		}
	}
	for _, slots := range traffic {
		mean += slots / float64(len(alive))
	}
	return slices.Max(slices.Collect(maps.Values(traffic))), mean
}

func TestAddingANodeToAHundredMovesLittleMoreThanItsShare(t *testing.T) {
	c := large(t)
	c.addNode(equal(12)...)
	moves, minimum := len(c.converge().Moves), float64(cluster.MaxPGs*12)/101
	slots, off := c.worstShare()
	t.Logf("%d moves, %.3f times the new node's share; the worst drive is %.1f slots (%.1f %%) off", moves, float64(moves)/minimum, slots, 100*off)
	if float64(moves) > 1.2*minimum || slots > 2 {
		t.Fatal("too many moves, or uneven drives")
	}
}

func TestTheRebuildOfOneNodeOfAHundredIsSpreadOverAll(t *testing.T) {
	c := large(t)
	lost := c.slotsOn(c.drivesOf(17)...)
	c.setOut(true, c.drivesOf(17)...)
	v := c.view()
	moves := c.converge().Moves
	most, mean := rebuildTraffic(v, moves)
	t.Logf("%d moves for %d lost slots; the busiest node has %.2f times the mean traffic", len(moves), lost, most/mean)
	if len(moves) != lost || most > 2*mean {
		t.Fatal("too many moves, or uneven traffic")
	}
}

func TestTheRebuildOfOneDriveIsSpreadToo(t *testing.T) {
	c := large(t)
	lost := c.slotsOn(200)
	c.setOut(true, 200)
	v := c.view()
	moves := c.converge().Moves
	most, mean := rebuildTraffic(v, moves)
	t.Logf("%d moves for %d lost slots; the busiest node has %.2f times the mean traffic", len(moves), lost, most/mean)
	if len(moves) != lost || most > 2*mean {
		t.Fatal("too many moves, or uneven traffic")
	}
}
