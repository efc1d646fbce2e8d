package overview

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/internal/fabric"
	"objstore/internal/ident"
)

const pageRows = 20

// hardware is the tables of nodes and drives. Faults come first.
type hardware struct {
	Nodes    table[nodeRow]
	Drives   table[driveRow]
	Racks    bool
	OnlyNode string // the node whose drives are shown, or ""
	Cluster  string

	// Summary replaces the rows that have no problem. It is nil for a small cluster, and if all rows were asked for.
	Summary *table[rack]
	Large   bool
}

// table is one page of rows.
type table[Row any] struct {
	Rows  []Row
	Pager ui.Pager
}

type nodeRow struct {
	admin.NodeInfo
	Badges     []badge
	Drives     string
	DrivesLink string
	Usage      usage

	drives []driveRow
}

type driveRow struct {
	admin.DriveInfo
	NodeName string
	Badges   []badge
	Details  []string
	Usage    usage
}

// hasProblem is false for a drive that works, also if it is a standby or being drained.
func (d driveRow) hasProblem() bool { return severity(d.Badges) >= severity([]badge{{Tone: unknown}}) }

// usage describes the space of a node or a drive. Meter is nil if it is unknown.
type usage struct {
	Meter *meter
	Text  string
}

func newHardware(info *admin.Info, query url.Values) *hardware {
	h := &hardware{Cluster: info.ClusterID}
	names, byNode := info.NodeNames(), map[uint32][]driveRow{}
	var drives []driveRow
	for _, d := range presentDrives(info) {
		row := newDriveRow(info, d, names.Of(ident.Node(d.Node)))
		drives, byNode[d.Node] = append(drives, row), append(byNode[d.Node], row)
	}
	var nodes []nodeRow
	for _, n := range info.Nodes {
		nodes = append(nodes, newNodeRow(n, byNode[n.ID]))
		h.Racks = h.Racks || n.Rack != ""
		if n.Name == query.Get("node") {
			h.OnlyNode, drives = n.Name, byNode[n.ID]
		}
	}
	slices.SortStableFunc(nodes, func(a, b nodeRow) int {
		return cmp.Or(bySeverity(a.Badges, b.Badges), fabric.CompareNames(a.Name, b.Name))
	})
	slices.SortStableFunc(drives, func(a, b driveRow) int {
		return cmp.Or(bySeverity(a.Badges, b.Badges), fabric.CompareNames(a.NodeName, b.NodeName))
	})
	h.Large = len(nodes) > maxListedNodes || len(presentDrives(info)) > maxListedDrives
	if h.Large && !query.Has("all") {
		h.Summary = new(paginate(newRacks(nodes), query, "racks"))
		nodes = slices.DeleteFunc(nodes, func(n nodeRow) bool { return n.State == admin.StateAlive && !n.Maintenance })
		if h.OnlyNode == "" { // a node that does not answer stands for all its drives
			drives = slices.DeleteFunc(drives, func(d driveRow) bool { return !d.hasProblem() || d.State == admin.StateUnknown })
		}
	}
	h.Nodes, h.Drives = paginate(nodes, query, "nodes"), paginate(drives, query, "drives")
	return h
}

func bySeverity(a, b []badge) int { return cmp.Compare(severity(b), severity(a)) }

func severity(badges []badge) (worst int) {
	for _, b := range badges {
		worst = max(worst, slices.Index([]string{good, neutral, unknown, warning, bad}, b.Tone))
	}
	return worst
}

// paginate returns the page that the parameter name selects, or the nearest one. The name is also the ID of the table's card.
func paginate[Row any](rows []Row, query url.Values, name string) table[Row] {
	page, pager := ui.Paginate(rows, pageRows, query.Get(name), func(number string) string {
		changed := url.Values{}
		maps.Copy(changed, query)
		changed.Set(name, number)
		return ui.URL("overview") + "?" + changed.Encode() + "#" + name
	})
	pager.Label += ", faults first"
	return table[Row]{page, pager}
}

func newNodeRow(n admin.NodeInfo, drives []driveRow) nodeRow {
	row := nodeRow{NodeInfo: n, Drives: ui.Plural(int64(len(drives)), "drive"), DrivesLink: ui.URL("overview", "node", n.Name) + "#drives",
		drives: drives}
	switch n.State {
	case admin.StateAlive:
		row.Badges = []badge{{"Up", good}}
		if faulty := count(drives, func(d driveRow) bool { return severity(d.Badges) >= severity([]badge{{Tone: warning}}) }); faulty > 0 {
			row.Badges = append(row.Badges, badge{"Check " + ui.Plural(int64(faulty), "drive"), warning})
		}
	case admin.StateDead:
		row.Badges = []badge{{"Down", bad}}
	default:
		row.Badges = []badge{{"Not responding", bad}}
	}
	if n.Maintenance {
		row.Badges = append(row.Badges, badge{"Maintenance", neutral})
	}
	var s space
	for _, d := range drives {
		s.add(d.DriveInfo)
	}
	row.Usage = newUsage(s)
	return row
}

func newUsage(s space) usage {
	u := usage{Meter: newMeter(s.used, s.measured), Text: "Unknown"}
	if u.Meter != nil {
		u.Text = fmt.Sprintf("%s of %s", ui.Bytes(s.used), ui.Bytes(s.measured))
	}
	return u
}

func newDriveRow(info *admin.Info, d admin.DriveInfo, node string) driveRow {
	var s space
	s.add(d)
	row := driveRow{DriveInfo: d, NodeName: node, Badges: driveBadges(d), Usage: newUsage(s)}
	if (d.NearlyFull || d.State == "full") && row.Usage.Meter != nil {
		row.Usage.Meter.Tone = warning
	}
	note := func(applies bool, text string) {
		if applies {
			row.Details = append(row.Details, sentence(text))
		}
	}
	note(d.Cause != "", d.Cause)
	note(d.MetadataFault != "" && d.MetadataFault != d.Cause, "Metadata: "+d.MetadataFault)
	note(d.State == admin.StateUnknown, "Its node did not answer")
	note(d.State == admin.StateMissing && !d.AwaitsRestart, "Its node runs without it")
	note(d.AwaitsRestart, "Restart its node with the new folder")
	note(d.Out && d.Unplaced, "Its data was rebuilt on other drives")
	if due := rebuildAt(info, d); !due.IsZero() {
		note(true, "Its rebuild is due at "+ui.Time(due))
	}
	return row
}

func driveBadges(d admin.DriveInfo) []badge {
	state := badge{capitalize(d.State), unknown}
	switch {
	case d.AwaitsRestart:
		state = badge{"Replaced", warning}
	case d.State == "active":
		state.Tone = good
	case d.State == "full":
		state.Tone = warning
	case d.State == admin.StateUnknown:
		state = badge{"Unreachable", bad}
	case d.State == "failed", d.State == "fenced", d.State == admin.StateMissing, d.State == admin.StateStalled:
		state.Tone = bad
	}
	badges := []badge{state}
	add := func(applies bool, text, tone string) {
		if applies {
			badges = append(badges, badge{text, tone})
		}
	}
	add(d.MetadataFault != "" && !d.Unreadable, "Metadata fault", bad)
	add(d.NearlyFull && d.State != "full", "Nearly full", warning)
	add(d.Refilling, "Refilling", warning)
	add(d.Unverified, "Not verified yet", unknown)
	add(d.Out, "Out of service", warning)
	add(d.Mode == "standby", "Standby", neutral)
	add(d.Mode == "drain" && !d.Unplaced, "Draining", neutral)
	add(d.Mode == "drain" && d.Unplaced, "Shards drained", neutral)
	return badges
}
