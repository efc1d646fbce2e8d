package table

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
)

const awaitsRestart = "replaced, waiting for a node restart"

// Info prints the cluster for people. With more than 16 nodes or 48 drives, it prints the problems
// first, and then sums up the rest by rack and node.
func Info(w io.Writer, i *admin.Info) error {
	if isLarge(i) {
		return writeReport(w, func(tw io.Writer) { writeLarge(tw, i) })
	}
	return writeReport(w, func(tw io.Writer) { writeInfo(tw, i, false) })
}

// VerboseInfo is Info with every node, drive and RDMA path, and with the explanations that do not change
// from day to day: what the layout survives, and why a cluster without RDMA ports declines S3 over RDMA.
func VerboseInfo(w io.Writer, i *admin.Info) error {
	return writeReport(w, func(tw io.Writer) { writeInfo(tw, i, true) })
}

// Nodes prints only the table of nodes.
func Nodes(w io.Writer, i *admin.Info) error {
	return writeReport(w, func(tw io.Writer) { writeNodeRows(tw, i, i.Nodes) })
}

// Drives prints only the table of drives. Removed drives are left out.
func Drives(w io.Writer, i *admin.Info) error {
	return writeReport(w, func(tw io.Writer) { writeDrives(tw, i) })
}

// writeReport aligns what write prints and escapes control characters. Sentences quote paths and
// errors from other machines, which must not be able to send commands to the reader's terminal.
func writeReport(w io.Writer, write func(io.Writer)) error {
	var aligned, safe strings.Builder
	tw := tabwriter.NewWriter(&aligned, 0, 0, 2, ' ', 0)
	write(tw)
	if err := tw.Flush(); err != nil {
		return err
	}
	for _, r := range aligned.String() {
		if r == '\n' || unicode.IsPrint(r) {
			safe.WriteRune(r)
		} else {
			safe.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	_, err := io.WriteString(w, safe.String())
	return err
}

// nextLine introduces a next action. A bare command needs no second label.
func nextLine(action string) string { return "Next: " + strings.TrimPrefix(action, "Run: ") }

func writeInfo(w io.Writer, i *admin.Info, verbose bool) {
	healthy := writeHeadline(w, i) // i.Survives assumes that nothing has failed yet
	fmt.Fprintln(w)
	writeSummary(w, i, healthy)
	fmt.Fprintln(w)
	writeNodeRows(w, i, i.Nodes)
	fmt.Fprintln(w)
	writeDrives(w, i)
	writeS3RDMA(w, i, verbose)
	writeRDMA(w, i)
	writeTCPShardsNote(w, i)
	if verbose && healthy && len(i.Survives) > 0 {
		fmt.Fprintf(w, "\n%s\n", strings.Join(i.Survives, "\n"))
	}
	writeWarnings(w, i)
}

// writeHeadline prints the status and what to do.
func writeHeadline(w io.Writer, i *admin.Info) (healthy bool) {
	health := i.Assess()
	fmt.Fprintf(w, "%s: %s\n%s\n", strings.ToUpper(string(health.Status)), health.Summary, nextLine(health.NextAction))
	writeLaterSteps(w, health)
	return health.Status == admin.HealthHealthy
}

func writeWarnings(w io.Writer, i *admin.Info) {
	if len(i.Warnings) > 0 {
		fmt.Fprintf(w, "\nwarning: %s\n", strings.Join(i.NodeNames().AnnotateAll(i.Warnings), "\nwarning: "))
	}
}

// writeLaterSteps prints the commands of the findings that are neither the next action nor a warning.
func writeLaterSteps(w io.Writer, h admin.Health) {
	advised := slices.DeleteFunc(h.All(), func(f admin.Finding) bool { return len(f.Steps) == 0 || (f.Notice() && !f.InHeadline()) })
	for _, f := range advised[min(len(advised), 1):] {
		if !strings.Contains(h.NextAction, f.Command) { // also if it has none
			fmt.Fprintf(w, "Later (%s): %s\n", f.Subject, f.Advice())
		}
	}
}

func writeSummary(w io.Writer, i *admin.Info, healthy bool) {
	row := func(label, text string) {
		if text != "" {
			fmt.Fprintf(w, "%s\t%s\n", label, text)
		}
	}
	if i.Formed {
		row("cluster", i.ClusterID+" (formed)")
		row("profile", fmt.Sprintf("%s, map epoch %d, %s", i.Profile, i.MapEpoch, plural.Count(i.PGs, "placement group")))
	} else {
		row("cluster", fmt.Sprintf("%s (forming: %d of %s joined)", i.ClusterID, len(i.Nodes), plural.Count(i.Expect, "node")))
		row("profile", "not fixed yet: it is chosen when the cluster forms")
	}
	if healthy {
		row("tolerance", i.Tolerance())
		row("racks", rackTolerance(i))
	}
	row("buckets", strconv.Itoa(i.Buckets))
	row("stored", storedText(i.Stored))
	if s := i.Stored; s != nil && s.UploadBytes > 0 {
		row("unfinished", s.Uploads.Describe(display.Size(uint64(s.UploadBytes)))+"; objstore admin bucket list shows where")
	}
	row("usable", i.Usable.String())
	writeBacklogRows(i.Backlogs, row)
	row("master keys", masterKeysText(i.MasterKeys))
	writeRecoveryRows(i, row)
	if i.Format != 0 && i.Format < i.NewestFormat {
		row("upgrade", fmt.Sprintf("not finalized, format level %d of %d; see objstore admin upgrade status", i.Format, i.NewestFormat))
	}
	row("repair", i.Repair.String())
	fmt.Fprint(w, redundancyRow(i)+movesRow(i))
	row("redundancy", estimateText(i.FullRedundancy))
	row("scrub", lastScrub(i))
	if len(i.S3RDMA) > 0 && !hasS3RDMAPort(i.S3RDMA) {
		row("S3 over RDMA", "no node reports a port; --verbose says why")
	}
	row("reported by", "node "+nodeName(i, i.AnsweredBy))
}

// rackTolerance is Tolerance for racks, or the reason why they are ignored.
func rackTolerance(i *admin.Info) string {
	for _, line := range i.Survives {
		for _, prefix := range []string{"Racks: ", "Racks are "} {
			if text, ok := strings.CutPrefix(line, prefix); ok {
				return strings.TrimSuffix(text, ".")
			}
		}
	}
	return ""
}

// lastScrub describes the scrub of the metadata group that is furthest behind.
func lastScrub(i *admin.Info) string {
	var oldest time.Duration
	groups, unknown := 0, 0
	for _, g := range i.Groups {
		if g.ID == 0 { // it holds no objects
			continue
		}
		groups++
		if g.ScrubEnded.IsZero() {
			unknown++
		} else {
			oldest = max(oldest, i.Time.Sub(g.ScrubEnded))
		}
	}
	switch {
	case groups == 0:
		return ""
	case unknown > 0:
		return fmt.Sprintf("no finished pass is known for %d of %s", unknown, plural.Count(groups, "metadata group"))
	case oldest < time.Minute:
		return "last finished less than a minute ago"
	}
	return "last finished " + ago(oldest) + " ago"
}

func hasRacks(i *admin.Info) bool {
	return slices.ContainsFunc(i.Nodes, func(n admin.NodeInfo) bool { return n.Rack != "" })
}

// rackColumn returns a last column with text, or "" if no node has a rack.
func rackColumn(i *admin.Info, text string) string {
	if !hasRacks(i) {
		return ""
	}
	return "\t" + cmp.Or(terminal.Quote(text), "-")
}

func writeNodeRows(w io.Writer, i *admin.Info, nodes []admin.NodeInfo) {
	fmt.Fprintf(w, "NODE\tNAME\tSTATE\tLEADS\tS3\tADMIN\tINTERNODE\tVERSION%s\n", rackColumn(i, "RACK"))
	for _, n := range nodes {
		state := n.State
		if !n.DownSince.IsZero() {
			state += " since " + n.DownSince.UTC().Format("2006-01-02 15:04 UTC")
		}
		if n.Maintenance {
			state += ", maintenance"
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%d\t%s\t%s\t%s\t%s%s\n", n.ID, terminal.Quote(n.Name), state, n.Leaders,
			n.S3, n.Admin, n.Internode, tableCell(cmp.Or(n.Version, "?")), rackColumn(i, n.Rack))
	}
}

const driveColumns = "DRIVE\tNODE\tSTATE\tCAPACITY\tFREE\tSHARDS\tPATH"

func writeDrives(w io.Writer, i *admin.Info) {
	fmt.Fprintln(w, driveColumns)
	for _, d := range i.Drives {
		if d.State != admin.StateRemoved {
			fmt.Fprintln(w, driveRow(i, d, driveState(i, d)))
		}
	}
}

func driveState(i *admin.Info, d admin.DriveInfo) string {
	state := d.State + layoutState(i, d)
	if d.AwaitsRestart {
		return awaitsRestart
	} else if d.Cause != "" {
		state += " (" + tableCell(d.Cause) + ")"
	}
	return state
}

// isCounted reports whether the drive's node has measured its free space and its shards.
func isCounted(d admin.DriveInfo) bool {
	return d.State != admin.StateMissing && d.State != admin.StateUnknown && !d.Unreadable && d.CapacityBytes > 0
}

// driveRow returns the cells of driveColumns.
func driveRow(i *admin.Info, d admin.DriveInfo, state string) string {
	shards, free := fmt.Sprint(d.Shards), display.Human(d.FreeBytes)
	if !isCounted(d) {
		shards = "?"
	} else if d.NoInodes {
		free = "no inodes"
	} else if d.FreeBytes == 0 {
		free = "0 B"
	}
	return fmt.Sprintf("%d\t%s\t%s\t%s\t%s\t%s\t%s", d.ID, nodeName(i, d.Node), state, display.Human(d.CapacityBytes), free, shards, terminal.Quote(d.Path))
}

// storedText describes the totals, or returns "" if they are unknown.
func storedText(s *admin.Stored) string {
	if s == nil {
		return ""
	}
	text := fmt.Sprintf("%s in %s", display.Size(uint64(max(s.Bytes, 0))), plural.Count(int(s.Objects), "object"))
	if !s.Complete {
		return "at least " + text
	}
	return text
}

func nodeName(i *admin.Info, id uint32) string {
	for _, n := range i.Nodes {
		if n.ID == id {
			return nodeLabel(n.Name, id)
		}
	}
	return fmt.Sprint(id)
}

// modeDrain is the DriveInfo.Mode of a drive that gives up its data.
const modeDrain = "drain"

func estimateText(e *admin.Estimate) string {
	switch {
	case e == nil:
		return ""
	case e.AtLeast:
		return "full in " + display.ETA(e.ETASeconds).String() + " at the earliest"
	}
	return "full in about " + display.ETA(e.ETASeconds).String()
}

// movesRow returns the table row that describes i.Moves, or "" if nothing moves.
func movesRow(i *admin.Info) string {
	var counts []string
	for _, reason := range display.MoveReasons() {
		if n := i.Moves.ByReason[reason]; n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", n, reason))
		}
	}
	if len(counts) == 0 {
		return ""
	}
	return fmt.Sprintf("moves\t%s unfinished; see objstore admin rebalance status\n", strings.Join(counts, ", "))
}

// layoutState returns what the table adds to a drive's state, such as ", out".
func layoutState(i *admin.Info, d admin.DriveInfo) (text string) {
	if d.Out {
		text = ", out"
	}
	switch {
	case d.Mode == modeDrain && d.Unplaced && !hasVoter(i, d.ID):
		return text + ", drained"
	case d.Mode == modeDrain:
		return text + ", draining"
	case d.Mode != "":
		return text + ", " + d.Mode
	}
	return text
}

func hasVoter(i *admin.Info, drive uint32) bool {
	return slices.ContainsFunc(i.Groups, func(g admin.GroupInfo) bool {
		return slices.ContainsFunc(g.Members, func(m admin.MemberInfo) bool { return m.Drive == drive && !m.Learner })
	})
}

// redundancyRow returns the table row that describes i.Redundancy, or "" if there is nothing to report.
func redundancyRow(i *admin.Info) string {
	r := i.Redundancy
	if r == nil || r.DegradedPGs == 0 {
		return ""
	}
	if r.UnavailableDrives == 0 {
		return fmt.Sprintf("degraded\t%d of %s are being rebuilt\n", r.DegradedPGs, plural.Count(i.PGs, "placement group"))
	}
	readable := "all still have enough drives to be read"
	if r.UnreadablePGs > 0 {
		readable = fmt.Sprintf("too few drives remain to read %d of them", r.UnreadablePGs)
	}
	return fmt.Sprintf("degraded\t%d of %s, because of %s; %s\n", r.DegradedPGs, plural.Count(i.PGs, "placement group"),
		plural.Count(r.UnavailableDrives, "unavailable drive"), readable)
}

// writeRecoveryRows prints what a restart or a recovery depends on. row omits an empty text.
func writeRecoveryRows(i *admin.Info, row func(label, text string)) {
	row("node key", nodeKeyText(i))
	if !i.LastBackup.IsZero() {
		row("last backup", ago(i.Time.Sub(i.LastBackup))+" ago, at "+i.LastBackup.UTC().Format(time.DateTime)+" UTC")
	}
}

// nodeKeyText returns a bare ID only if every node has confirmed it, because the operator then
// deletes the previous key.
func nodeKeyText(i *admin.Info) string {
	const unknown = "none reported"
	nodes := map[string][]string{}
	for _, n := range i.Nodes {
		id := cmp.Or(n.NodeKeyID, unknown)
		nodes[id] = append(nodes[id], n.Name)
	}
	if len(nodes[unknown]) == len(i.Nodes) {
		return ""
	}
	parts := slices.Sorted(maps.Keys(nodes))
	if len(parts) == 1 {
		return parts[0]
	}
	for n, id := range parts {
		parts[n] = id + " on " + plural.Enumerate("node", nodes[id])
	}
	return strings.Join(parts, "; ")
}
