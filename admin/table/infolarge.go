package table

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
	"objstore/internal/fabric"
)

// Limits of the report. They let a healthy cluster of 24 nodes fit on a screen of 50 lines.
const (
	maxListedNodes  = 16 // a cluster with more nodes,
	maxListedDrives = 48 // or with more drives, is summed up
	maxSummedNodes  = 32 // with more, only the racks are summed up
	maxProblemRows  = 24 // of one table
)

func isLarge(i *admin.Info) bool {
	return len(i.Nodes) > maxListedNodes || count(i.Drives, func(d admin.DriveInfo) bool { return d.State != admin.StateRemoved }) > maxListedDrives
}

// writeLarge prints a cluster whose full tables would hide its problems. With 24 nodes, 12 drives each
// and two RDMA rails, those have 1,700 lines, of which one may matter.
//
// Invariant: whatever has a problem is printed before anything that has none. A table that reaches
// maxProblemRows has the worst rows, counts the others, and names the command that lists them.
func writeLarge(w io.Writer, i *admin.Info) {
	healthy := writeHeadline(w, i)
	writeWarnings(w, i)
	writeNodeProblems(w, i)
	writeDriveProblems(w, i)
	writeRDMAProblems(w, i)
	fmt.Fprintln(w)
	writeSummary(w, i, healthy)
	writeRDMATotals(w, i)
	writeTotals(w, i)
	writeTCPShardsNote(w, i)
	fmt.Fprintln(w, "\n--verbose lists every node, drive and RDMA path.")
}

// writeNodeProblems prints the nodes that do not answer, and then those in maintenance.
func writeNodeProblems(w io.Writer, i *admin.Info) {
	var silent, maintained []admin.NodeInfo
	for _, n := range i.Nodes {
		if n.State != admin.StateAlive {
			silent = append(silent, n)
		} else if n.Maintenance {
			maintained = append(maintained, n)
		}
	}
	nodes := slices.Concat(silent, maintained)
	if len(nodes) == 0 {
		return
	}
	fmt.Fprintln(w)
	writeNodeRows(w, i, nodes[:min(len(nodes), maxProblemRows)])
	if more := len(nodes) - maxProblemRows; more > 0 {
		fmt.Fprintf(w, "and %d more: objstore admin node list\n", more)
	}
}

// driveTrouble ranks what is wrong with a drive, the worst first.
type driveTrouble int

const (
	troubleFault   driveTrouble = iota // of the drive itself
	troubleSilent                      // its node did not answer
	troublePassing                     // it works, but is full, refilling or the like
	troubleNone
)

func troubleOf(d admin.DriveInfo) driveTrouble {
	switch {
	case d.State == admin.StateRemoved:
		return troubleNone
	case d.State == admin.StateUnknown && !d.AwaitsRestart:
		return troubleSilent
	case d.Offline() || d.MetadataFault != "" || (d.State != admin.StateActive && d.State != "full"):
		return troubleFault
	case d.State != admin.StateActive || d.NearlyFull || d.Refilling || d.Unverified || d.Out:
		return troublePassing
	}
	return troubleNone
}

// problemRow is one row of the table of drives with problems.
type problemRow struct {
	trouble driveTrouble
	drives  []admin.DriveInfo // several only if their node did not answer, which makes them all alike
	state   string
}

// driveProblems returns the rows, the worst first.
func driveProblems(i *admin.Info) []*problemRow {
	type alike struct {
		node  uint32
		state string
	}
	var rows []*problemRow
	shared := map[alike]*problemRow{}
	for _, d := range i.Drives {
		trouble := troubleOf(d)
		if trouble == troubleNone {
			continue
		}
		key := alike{d.Node, problemState(i, d)}
		row := shared[key]
		if row == nil {
			row = &problemRow{trouble: trouble, state: key.state}
			rows = append(rows, row)
		}
		if trouble == troubleSilent {
			shared[key] = row
		}
		row.drives = append(row.drives, d)
	}
	slices.SortStableFunc(rows, func(a, b *problemRow) int {
		if a.trouble == troublePassing && b.trouble == troublePassing { // a balanced cluster fills all drives at once
			return cmp.Compare(a.drives[0].FreeBytes, b.drives[0].FreeBytes)
		}
		return cmp.Compare(a.trouble, b.trouble)
	})
	return rows
}

// problemState is driveState with the reasons for which a drive that is active is listed.
func problemState(i *admin.Info, d admin.DriveInfo) string {
	state := driveState(i, d)
	add := func(applies bool, text string) {
		if applies {
			state += ", " + text
		}
	}
	add(d.MetadataFault != "" && d.Cause == "", "metadata fault")
	add(d.Unreadable && d.State == admin.StateActive, "unreadable")
	add(d.NearlyFull && d.State == admin.StateActive, "nearly full")
	add(d.Refilling, "refilling")
	add(d.Unverified, "not verified yet")
	return state
}

func writeDriveProblems(w io.Writer, i *admin.Info) {
	rows := driveProblems(i)
	if len(rows) == 0 {
		return
	}
	fmt.Fprintln(w, "\n"+driveColumns)
	omitted := 0
	for n, row := range rows {
		switch {
		case n >= maxProblemRows:
			omitted += len(row.drives)
		case len(row.drives) == 1:
			fmt.Fprintln(w, driveRow(i, row.drives[0], row.state))
		default:
			var ids []int
			var capacity uint64
			for _, d := range row.drives {
				ids = append(ids, int(d.ID))
				capacity += d.CapacityBytes
			}
			slices.Sort(ids)
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t?\t?\t(%d drives)\n", partRanges(ids), nodeName(i, row.drives[0].Node), row.state, display.Human(capacity), len(ids))
		}
	}
	if omitted > 0 {
		fmt.Fprintf(w, "and %s with a problem: objstore admin drive list\n", plural.Count(omitted, "more drive"))
	}
}

// totals sums up the drives of a node or a rack.
type totals struct {
	nodes, alive      int
	drives, fine      int
	standby, draining int
	capacity          uint64
	counted           int // drives that are in free and fullest
	free              uint64
	fullest           float64 // the largest used share of a drive
}

func (t *totals) add(n admin.NodeInfo, drives []admin.DriveInfo) {
	t.nodes++
	if n.State == admin.StateAlive {
		t.alive++
	}
	for _, d := range drives {
		t.drives++
		t.capacity += d.CapacityBytes
		if troubleOf(d) == troubleNone {
			t.fine++
		}
		if d.Mode == modeDrain {
			t.draining++
		} else if d.Mode != "" {
			t.standby++
		}
		if isCounted(d) {
			t.counted++
			t.free += d.FreeBytes
			t.fullest = max(t.fullest, 1-float64(d.FreeBytes)/float64(d.CapacityBytes))
		}
	}
}

const totalsColumns = "DRIVES OK\tCAPACITY\tFREE\tFULLEST DRIVE"

// cells returns those of totalsColumns. A drive that nobody has measured is neither free nor full.
func (t *totals) cells() string {
	drives := fmt.Sprintf("%d of %d", t.fine, t.drives)
	if t.standby > 0 {
		drives += fmt.Sprintf(", %d standby", t.standby)
	}
	if t.draining > 0 {
		drives += fmt.Sprintf(", %d in a drain", t.draining)
	}
	free, fullest := display.Size(t.free), fmt.Sprintf("%.0f %%", 100*t.fullest)
	if t.counted == 0 {
		free, fullest = "?", "?"
	} else if t.counted < t.drives {
		free = "at least " + free
	}
	return strings.Join([]string{drives, display.Human(t.capacity), free, fullest}, "\t")
}

// writeTotals prints a row for each rack, and for each node unless there are too many.
func writeTotals(w io.Writer, i *admin.Info) {
	drives := map[uint32][]admin.DriveInfo{}
	for _, d := range i.Drives {
		if d.State != admin.StateRemoved {
			drives[d.Node] = append(drives[d.Node], d)
		}
	}
	racks := map[string]*totals{}
	for _, n := range i.Nodes {
		if racks[n.Rack] == nil {
			racks[n.Rack] = &totals{}
		}
		racks[n.Rack].add(n, drives[n.ID])
	}
	fmt.Fprintln(w, "\nRACK\tNODES UP\t"+totalsColumns)
	for _, name := range slices.SortedFunc(maps.Keys(racks), compareNames) {
		t := racks[name]
		fmt.Fprintf(w, "%s\t%d of %d\t%s\n", cmp.Or(terminal.Quote(name), "-"), t.alive, t.nodes, t.cells())
	}
	if len(i.Nodes) > maxSummedNodes {
		return
	}
	fmt.Fprintf(w, "\nNODE\tNAME\tSTATE\tLEADS\t%s\tVERSION%s\n", totalsColumns, rackColumn(i, "RACK"))
	nodes := slices.Clone(i.Nodes)
	slices.SortStableFunc(nodes, func(a, b admin.NodeInfo) int {
		return cmp.Or(compareNames(a.Rack, b.Rack), compareNames(a.Name, b.Name))
	})
	for _, n := range nodes {
		var t totals
		t.add(n, drives[n.ID])
		fmt.Fprintf(w, "%d\t%s\t%s\t%d\t%s\t%s%s\n", n.ID, terminal.Quote(n.Name), n.State, n.Leaders, t.cells(),
			tableCell(cmp.Or(n.Version, "?")), rackColumn(i, n.Rack))
	}
}

// compareNames puts n2 before n10. Only equal names compare as equal.
func compareNames(a, b string) int { return cmp.Or(fabric.CompareNames(a, b), strings.Compare(a, b)) }
