package placement

import (
	"fmt"
	"testing"

	"objstore/internal/test/testdoc"
)

// keepsRackLosses reports whether a node can be rebuilt without any placement group surviving fewer racks.
func (c *testCluster) keepsRackLosses(percent int) bool {
	c.fillTo(float64(percent))
	in := c.input()
	in.Balance = false
	end, last := settle(in, (*planner).plan)
	for i := range last.pgs {
		before, _ := last.survivalOf(&in.View.PGs[i], levelRack)
		if after, _ := last.survivalOf(&last.pgs[i], levelRack); !after.covers(before) {
			return false
		}
	}
	return len(end.Blocked) == 0
}

//test:generate
//test:norace
func TestThePlanningPageSaysWhatRacksSurviveAndHowFullTheyMayBe(t *testing.T) {
	table := "| Racks | Nodes | Racks that may be down for reads | For writes | Fill limit |\n|---|---|---|---|---|\n"
	for _, size := range [][2]int{{3, 12}, {3, 15}, {3, 24}, {3, 48}, {4, 24}, {6, 12}, {6, 24}, {6, 48}} {
		racks, nodes := size[0], size[1]
		c := inRacks(t, profile(8, 4), racks, nodes, 12)
		survives := c.survives()[levelRack]
		c.setOut(true, c.drivesOf(1)...)
		limit := "A dead node must be replaced."
		if c.keepsRackLosses(1) {
			percent := MaxFillPercent * (nodes - 1) / nodes
			for step := 16; step > 0; step /= 2 { // This is a binary search for the highest percentage that passes.
				if !c.keepsRackLosses(percent - step + 1) {
					percent -= step
				}
			}
			limit = fmt.Sprint(percent, "%")
		}
		table += fmt.Sprintf("| %d | %d | %d | %d | %s |\n", racks, nodes, survives[0], survives[1], limit)
	}
	testdoc.Section{Page: "../../docs/operations/plan.md", Name: "racks", Command: "make generate"}.Check(t, table, *update)
}
