package overview

import (
	"cmp"
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/internal/fabric"
)

// A cluster with more nodes or drives is summed up, as in admin info.
const (
	maxListedNodes  = 16
	maxListedDrives = 48
)

// maxSummedNodes bounds the page: with more nodes, a rack shows only its totals.
const maxSummedNodes = 96

// rack sums up the nodes of one rack, or those that have none.
type rack struct {
	Name          string
	Nodes, Drives badge // how many are well
	Usage         usage
	Members       []member

	worst int // the severity of its nodes
}

// member is a node in its rack.
type member struct {
	Name, Link, Tone string
	Text             string // its state, or else its number of drives
	Meter            *meter
}

// newRacks returns the racks, those with faults first. nodes are in the order in which to show them.
func newRacks(nodes []nodeRow) []rack {
	byRack := map[string][]nodeRow{}
	for _, n := range nodes {
		byRack[n.Rack] = append(byRack[n.Rack], n)
	}
	var racks []rack
	for name, members := range byRack {
		r := newRack(name, members)
		if len(nodes) > maxSummedNodes {
			r.Members = nil
		}
		racks = append(racks, r)
	}
	slices.SortFunc(racks, func(a, b rack) int {
		return cmp.Or(cmp.Compare(b.worst, a.worst), fabric.CompareNames(a.Name, b.Name), cmp.Compare(a.Name, b.Name))
	})
	return racks
}

func newRack(name string, nodes []nodeRow) rack {
	r := rack{Name: name}
	var s space
	var drives, troubled int
	for _, n := range nodes {
		r.Members = append(r.Members, newMember(n))
		r.worst = max(r.worst, severity(n.Badges))
		drives += len(n.drives)
		troubled += count(n.drives, driveRow.hasProblem)
		for _, d := range n.drives {
			s.add(d.DriveInfo)
		}
	}
	up := count(nodes, func(n nodeRow) bool { return n.State == admin.StateAlive })
	r.Nodes = share(up, len(nodes), "nodes up", bad)
	r.Drives = share(drives-troubled, drives, "drives OK", warning)
	r.Usage = newUsage(s)
	return r
}

// share says how many of all are well. It has the given tone unless all are.
func share(well, all int, what, tone string) badge {
	if well == all {
		tone = good
	}
	return badge{fmt.Sprintf("%d of %d %s", well, all, what), tone}
}

func newMember(n nodeRow) member {
	worst := slices.MinFunc(n.Badges, func(a, b badge) int { return bySeverity([]badge{a}, []badge{b}) })
	m := member{Name: n.Name, Link: n.DrivesLink, Tone: worst.Tone, Text: worst.Text, Meter: n.Usage.Meter}
	if worst.Tone == good {
		m.Text = n.Drives
	}
	return m
}
