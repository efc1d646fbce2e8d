package placement

import (
	"maps"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
)

// The levels of the tree of failure domains.
const (
	levelDrive = iota
	levelNode
	levelRack
	levelRoot
)

// domain is a failure domain. Without rack labels, all nodes are in one rack.
type domain struct {
	level    int
	children []*domain
	drive    *drive // at levelDrive
	incoming int    // of a node: unfinished and planned moves to it
}

// drive is what the planner knows about one drive.
type drive struct {
	*cluster.Drive
	in     [levelRoot]*domain // the domains that contain it, by level
	takes  bool               // it has a share of the data
	holds  bool               // the table names it
	weight float64            // in (0, 1]

	working  bool
	slow     bool
	bypassed bool // an unfinished rebuild was taken off it; balancing would undo that
	space    Space
	incoming float64 // bytes that unfinished and planned moves bring in all
	outgoing float64 // bytes that they take away
	moved    float64 // an estimate of what they have brought so far, less what they have taken
	scale    float64 // its used bytes over the estimate for its slots; negative if unknown
	overall  float64 // how far it is above its share, summed over the sets and weighted by their slot sizes
}

// available reports whether slots may move to the drive, and off it for the sake of balance.
func (d *drive) available() bool { return d.takes && d.working }

// givenUp reports whether nobody waits for the drive to work again: it is fenced or removed, or the
// operator drains it while it is down.
func (d *drive) givenUp() bool {
	return d.State != cluster.DriveActive || (d.Mode == cluster.ModeDrain && (d.Out || !d.working))
}

// counts reports whether the drive counts when the shards of a placement group are divided among the failure domains.
func (d *drive) counts() bool { return d.takes || d.holds }

// topology is the tree of failure domains.
type topology struct {
	root   *domain
	nodes  []*domain
	drives []*drive // in ID order
	byID   []*drive // index is ident.Drive

	domains [levelRoot]int // The number of nodes and of racks that hold or take data.
}

// minWeight is the weight of a drive that is tiny or has no known capacity. It matches cluster.Plan.
const minWeight = 1.0 / (1 << 20)

func newTopology(v *cluster.View) *topology {
	t := &topology{root: &domain{level: levelRoot}}
	largest, requiresRack := uint64(1), v.RequiresRack()
	for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
		d := &drive{Drive: v.Drives[id]}
		node := v.Nodes[d.Node]
		d.takes = d.TakesData() && !node.Removed && (node.Rack != "" || !requiresRack)
		if d.takes {
			largest = max(largest, d.Capacity)
		}
		t.drives = append(t.drives, d)
		t.byID = append(append(t.byID, make([]*drive, int(id)-len(t.byID))...), d)
	}
	for i := range v.PGs {
		for _, id := range v.PGs[i].Drives {
			t.byID[id].holds = true
		}
	}
	labeled := !slices.ContainsFunc(t.drives, func(d *drive) bool { return d.counts() && v.Nodes[d.Node].Rack == "" })
	racks, nodes := map[string]*domain{}, map[ident.Node]*domain{}
	for _, d := range t.drives {
		label := ""
		if labeled {
			label = v.Nodes[d.Node].Rack
		}
		if racks[label] == nil {
			racks[label] = t.root.add()
		}
		if nodes[d.Node] == nil {
			nodes[d.Node] = racks[label].add()
			t.nodes = append(t.nodes, nodes[d.Node])
		}
		d.in = [...]*domain{nodes[d.Node].add(), nodes[d.Node], racks[label]}
		d.in[levelDrive].drive = d
		d.weight = max(float64(d.Capacity)/float64(largest), minWeight)
	}
	t.domains[levelNode] = countDomains(t.nodes, (*drive).counts)
	t.domains[levelRack] = countDomains(t.root.children, (*drive).counts)
	return t
}

func (d *domain) add() *domain {
	child := &domain{level: d.level - 1}
	d.children = append(d.children, child)
	return child
}

// has reports whether any drive in the domain matches.
func (d *domain) has(match func(*drive) bool) bool {
	if d.level == levelDrive {
		return match(d.drive)
	}
	return slices.ContainsFunc(d.children, func(c *domain) bool { return c.has(match) })
}

// limits is how many shards of one placement group a domain of each level may have.
type limits [levelRoot + 1]int

// lowestLimit returns the lowest limit of one level that leaves room for all shards beside the other limits.
func (t *topology) lowestLimit(l limits, level int) int {
	n := l[levelRoot]
	for l[level] = 1; l[level] < n && t.root.room(l) < n; {
		l[level]++
	}
	return l[level]
}

// room returns how many shards of one placement group fit into the domain.
func (d *domain) room(l limits) int {
	if d.level == levelDrive && d.drive.counts() {
		return 1
	}
	sum := 0
	for _, c := range d.children {
		sum += c.room(l)
	}
	return min(sum, l[d.level])
}

// divider divides the slots of some placement groups among the drives that it uses. Each drive gets rate × weight
// slots, except in a domain that would exceed its limit: that has a lower rate of its own.
type divider struct {
	limits limits
	pgs    float64
	uses   func(*drive) bool
	ideal  []float64 // the result, by drive ID
}

// divide gives total slots to the drives of a domain, or as many as fit at a rate of at most maxRate.
func (v *divider) divide(d *domain, total, maxRate float64) {
	if d.level == levelDrive {
		v.ideal[d.drive.ID] = total
		return
	}
	rate := v.rate(d, total, maxRate)
	for _, c := range d.children {
		v.divide(c, v.slots(c, rate), rate)
	}
}

// rate returns the rate, up to maxRate, at which the drives of a domain get total slots.
func (v *divider) rate(d *domain, total, maxRate float64) float64 {
	rate := maxRate
	if v.sum(d, rate) > total {
		low := 0.0
		for range 64 {
			if mid := (low + rate) / 2; v.sum(d, mid) > total {
				rate = mid
			} else {
				low = mid
			}
		}
	}
	return rate
}

func (v *divider) slots(d *domain, rate float64) float64 {
	return min(v.sum(d, rate), v.pgs*float64(v.limits[d.level]))
}

func (v *divider) sum(d *domain, rate float64) (sum float64) {
	if d.level == levelDrive && v.uses(d.drive) {
		return rate * d.drive.weight
	}
	for _, c := range d.children {
		sum += v.slots(c, rate)
	}
	return sum
}
