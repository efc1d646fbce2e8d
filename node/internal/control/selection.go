package control

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
)

const maxNamed = 8 // nodes or drives in one sentence

// selection is an admin.Selection that was found in the map.
type selection struct {
	nodes  []*cluster.Node
	drives []ident.Drive // in order, including those of the nodes
	name   string        // such as "nodes n4 and n5"
}

// resolve finds the members and drives that a selection names. It must name at least one.
func resolve(v *cluster.View, named admin.Selection) (selection, error) {
	var s selection
	var nodes, drives []string
	for _, name := range named.Nodes {
		n, err := findNode(v, name)
		switch {
		case err != nil:
			return s, err
		case n.Removed:
			return s, oerr.Errorf(opLayout, oerr.InvalidArgument, "node %s was removed from the cluster", n.Name)
		case !slices.Contains(s.nodes, n):
			s.nodes = append(s.nodes, n)
			s.drives = append(s.drives, condition.DrivesOf(v, n.ID)...)
			nodes = append(nodes, n.Name)
		}
	}
	for _, id := range named.Drives {
		d, err := findDrive(v, id)
		switch {
		case err != nil:
			return s, err
		case d.State == cluster.DriveRemoved:
			return s, oerr.Errorf(opLayout, oerr.InvalidArgument, "drive %d was removed from the cluster", id)
		case !slices.Contains(s.drives, d.ID):
			s.drives, drives = append(s.drives, d.ID), append(drives, driveName(v, d.ID))
		}
	}
	if len(nodes)+len(drives) == 0 {
		return s, oerr.Errorf(opLayout, oerr.InvalidArgument, "name at least one node or drive")
	}
	slices.Sort(s.drives)
	s.name = strings.Join(slices.DeleteFunc([]string{list("node", nodes), list("drive", drives)}, func(t string) bool { return t == "" }), " and ")
	return s, nil
}

// findNode takes a name or a number. A member wins over a removed node, whose name it may have taken.
func findNode(v *cluster.View, name string) (*cluster.Node, error) {
	var member, removed *cluster.Node
	for _, id := range slices.Sorted(maps.Keys(v.Nodes)) {
		switch n := v.Nodes[id]; {
		case n.Name != name && strconv.FormatUint(uint64(id), 10) != name:
		case n.Removed:
			removed = n
		case member != nil:
			return nil, oerr.Errorf(opLayout, oerr.InvalidArgument, "%q is the name of one node and the number of another: it could mean node %d (%s) or node %d (%s)",
				name, member.ID, member.Name, n.ID, n.Name)
		default:
			member = n
		}
	}
	switch {
	case member != nil:
		return member, nil
	case removed != nil:
		return removed, nil
	}
	return nil, oerr.Errorf(opLayout, oerr.InvalidArgument, "no node has the name or number %q; objstore admin info lists them", name)
}

func findDrive(v *cluster.View, id uint32) (*cluster.Drive, error) {
	if d := v.Drives[ident.Drive(id)]; d != nil {
		return d, nil
	}
	return nil, oerr.Errorf(opLayout, oerr.InvalidArgument, "there is no drive %d; objstore admin info lists them", id)
}

// members returns the nodes that are not removed, in order.
func members(v *cluster.View) []*cluster.Node {
	var nodes []*cluster.Node
	for _, id := range v.Members() {
		nodes = append(nodes, v.Nodes[id])
	}
	return nodes
}

// presentDrives returns the drives that are not removed, in order.
func presentDrives(v *cluster.View) []*cluster.Drive {
	var drives []*cluster.Drive
	for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
		if d := v.Drives[id]; d.State != cluster.DriveRemoved {
			drives = append(drives, d)
		}
	}
	return drives
}

// where returns the selected drives that match.
func (s selection) where(v *cluster.View, match func(*cluster.Drive) bool) []ident.Drive {
	return slices.DeleteFunc(slices.Clone(s.drives), func(id ident.Drive) bool { return !match(v.Drives[id]) })
}

func (s selection) numbers() []uint32 {
	ids := make([]uint32, len(s.drives))
	for i, id := range s.drives {
		ids[i] = uint32(id)
	}
	return ids
}

func driveRef(v *cluster.View, d *cluster.Drive) admin.DriveRef {
	return admin.DriveRef{Drive: uint32(d.ID), Node: v.Nodes[d.Node].Name}
}

func driveName(v *cluster.View, id ident.Drive) string {
	return fmt.Sprintf("%d (%s)", id, v.Nodes[v.Drives[id].Node].Name)
}

// list returns text such as "nodes a and b", or "" for no names.
func list(noun string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	if len(names) > maxNamed {
		names = append(slices.Clone(names[:maxNamed-1]), fmt.Sprintf("%d more", len(names)-maxNamed+1))
	}
	return english.PluralWord(len(names), noun, "") + " " + english.WordSeries(names, "and")
}

func count(n int, noun string) string { return english.Plural(n, noun, "") }
