package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
	"objstore/internal/fabric"
	"objstore/internal/ident"
)

const (
	maxListed = 12 // lines of a list in the summary; the JSON files have all
	maxNamed  = 8  // nodes that one line names
	unknown   = "?"
)

// summary returns summary.txt. Nodes that agree share a line, so the one that differs stands out.
func (a *Archive) summary() string {
	var s strings.Builder
	fmt.Fprintf(&s, "objstore admin diagnose, version %s, %s\n", a.opts.Version, a.taken.Format("2006-01-02 15:04:05 UTC"))
	if i := a.info; i == nil {
		s.WriteString("No node answered, or none accepted the key. This archive describes the machine that the command ran on.\n")
	} else {
		fmt.Fprintf(&s, "Cluster %s through %s: %s, %s, profile %s, format level %d\n", i.ClusterID, a.endpoint,
			plural.Count(len(i.Nodes), "node"), plural.Count(len(i.Drives), "drive"), cmp.Or(i.Profile, "none"), i.Format)
		fmt.Fprintf(&s, "%s: %s\n", strings.ToUpper(string(i.Health.Status)), i.Health.Summary)
	}
	all := append(slices.Clone(a.nodes), a.local)
	if slices.ContainsFunc(all, func(n *node) bool {
		return n.emulatedRail() || slices.ContainsFunc(n.adapters(), func(a admin.Adapter) bool { return a.Emulated })
	}) {
		s.WriteString("EMULATED RDMA: results marked as emulated say nothing about hardware.\n")
	}
	section(&s, "MISSING", a.GapLines())
	if a.info != nil {
		section(&s, "WARNINGS (cluster/info.txt)", limited(a.warningLines()))
		section(&s, "ADVICE (cluster/info.json)", limited(adviceLines(a.info.Health)))
	}
	section(&s, "NODES (nodes/*/node.json)", nodeTable(all))
	section(&s, "ADAPTERS", byNode(all, adapterLines))
	section(&s, "RDMA BETWEEN NODES, BEFORE THE SPEED TEST (nodes/*/rdma.log)", byNode(a.nodes, a.internodeLines))
	section(&s, "S3 OVER RDMA", byNode(a.nodes, clientLines))
	section(&s, "RDMA CHECK (this-machine/rdma-check.txt)", a.hardwareLines())
	section(&s, "SETTINGS THAT DIFFER FROM THE DEFAULTS (nodes/*/settings.json)", byNode(all, settingLines))
	section(&s, "PFC-CHECK (*/pfc-check.txt)", slices.Concat(a.checkLines(), byNode(all, savedCheckLines)))
	section(&s, "SPEED TEST (cluster/speedtest.json)", slices.Concat(a.speedLines(), byNode(a.nodes, a.aftermathLines)))
	return terminal.Text(s.String())
}

func (a *Archive) nodeNames() ident.NodeNames {
	names := ident.NodeNames{}
	for _, n := range a.nodes {
		names[ident.Node(n.ID)] = n.Name
	}
	return names
}

func (a *Archive) warningLines() (lines []string) {
	names := a.nodeNames()
	for _, warning := range a.info.Warnings {
		lines = append(lines, names.Annotate(warning))
	}
	return lines
}

// adviceLines returns the steps for each fault. The warnings have those of the notices.
func adviceLines(h admin.Health) (lines []string) {
	for _, f := range h.All() {
		if !f.Notice() && len(f.Steps) > 0 {
			lines = append(lines, fmt.Sprintf("%s (%s): %s", f.Subject, f.Kind, f.Advice()))
		}
	}
	return lines
}

// section writes a heading and its lines. Tabs in the lines separate columns.
func section(s *strings.Builder, heading string, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintf(s, "\n%s\n", heading)
	table := tabwriter.NewWriter(s, 0, 0, 2, ' ', 0)
	for _, line := range lines {
		fmt.Fprintf(table, "  %s\n", strings.ReplaceAll(line, "\n", "; "))
	}
	_ = table.Flush() // a strings.Builder does not fail
}

func limited(lines []string) []string {
	if len(lines) <= maxListed {
		return lines
	}
	return append(slices.Clone(lines[:maxListed]), fmt.Sprintf("and %d more", len(lines)-maxListed))
}

// grouped collects lines with the names of the nodes that they apply to.
type grouped struct {
	order []string
	names map[string][]string
}

func (g *grouped) add(name, line string) {
	if g.names == nil {
		g.names = map[string][]string{}
	}
	if g.names[line] == nil {
		g.order = append(g.order, line)
	}
	if !slices.Contains(g.names[line], name) {
		g.names[line] = append(g.names[line], name)
	}
}

func (g *grouped) lines() []string {
	var lines []string
	for _, line := range g.order {
		who := plural.First(g.names[line], maxNamed)
		lines = append(lines, strings.TrimPrefix(who+": "+line, ": "))
	}
	return lines
}

func byNode(nodes []*node, describe func(*node) []string) []string {
	var g grouped
	for _, n := range nodes {
		for _, line := range describe(n) {
			g.add(n.Name, line)
		}
	}
	return g.lines()
}

// GapLines describes what the archive lacks, and what to do about silent nodes.
func (a *Archive) GapLines() []string {
	var g grouped
	names := a.nodeNames()
	for _, gap := range a.Gaps() {
		g.add(gap.Node, terminal.Text(strings.ReplaceAll(gap.What+": "+names.Annotate(gap.Why), "\n", "; ")))
	}
	if a.info == nil || slices.ContainsFunc(a.nodes, func(n *node) bool { return n.unreachable != nil }) {
		g.add("", "the log of each node that does not answer: read and attach the output of journalctl -u objstore -n 500 from its machine")
	}
	return g.lines()
}

func nodeTable(nodes []*node) []string {
	lines := []string{"NAME\tID\tSTATE\tVERSION\tUP FOR\tCLOCK\tMEMLOCK\tCORES\tMEMORY\tKERNEL\tSYSTEM"}
	for _, n := range nodes {
		id := fmt.Sprint(n.ID)
		state := n.State
		up := unknown
		clock := unknown
		switch {
		case n.ID == 0:
			id = "-"
			state = "-"
			up = "-"
			clock = "-"
		case !n.report.Time.IsZero():
			up, clock = n.report.Time.Sub(n.report.Started).Round(time.Second).String(), fmt.Sprintf("%+ds", int64(n.clockOffset.Round(time.Second).Seconds()))
		}
		if n.cutOff {
			state = "cut off"
		}
		lines = append(lines, strings.Join(slices.Concat([]string{n.Name, id, state, cmp.Or(n.report.Version, unknown), up, clock}, machineCells(n)), "\t"))
	}
	return lines
}

func machineCells(n *node) []string {
	if m := n.report.Machine; m != nil {
		return []string{limit(m.MemlockBytes), fmt.Sprint(m.Cores), humanize(float64(m.MemoryBytes)), m.Kernel, m.OS + ", " + m.Arch}
	}
	memlock, kernel := unknown, unknown
	if h := n.member.Host; h != nil { // the report was refused
		kernel = cmp.Or(h.Kernel.Value, unknown)
		if h.Limits.LockAny.Value || h.Limits.Memlock.Value > math.MaxInt64 {
			memlock = limit(-1)
		} else if h.Limits.Memlock.OK() {
			memlock = humanize(float64(h.Limits.Memlock.Value))
		}
	}
	return []string{memlock, unknown, unknown, kernel, unknown}
}

func limit(bytes int64) string {
	if bytes < 0 {
		return "unlimited"
	}
	return humanize(float64(bytes))
}

func humanize(bytes float64) string {
	for _, unit := range []string{"B", "KiB", "MiB", "GiB"} {
		if bytes < 1024 {
			return fmt.Sprintf("%.1f %s", bytes, unit)
		}
		bytes /= 1024
	}
	return fmt.Sprintf("%.1f TiB", bytes)
}

func emulatedMark(emulated bool) string {
	if emulated {
		return " (emulated)"
	}
	return ""
}

// because appends a reason, if there is one.
func because(text, reason string) string { return strings.TrimSuffix(text+": "+reason, ": ") }

func adapterLines(n *node) []string {
	var lines []string
	m := n.report.Machine
	if m == nil || len(m.Adapters) == 0 { // the kernel may have devices that libibverbs does not list
		if m != nil {
			lines = append(lines, because("none", m.NoAdapters))
		}
		if h := n.member.Host; h != nil {
			for _, d := range h.Device {
				lines = append(lines, fmt.Sprintf("%s in sysfs: driver %s, firmware %s", d.Name, cmp.Or(d.Driver.Value, unknown), cmp.Or(d.Firmware.Value, unknown)))
			}
		}
		return lines
	}
	for _, a := range m.Adapters {
		lines = append(lines, because(fmt.Sprintf("%s%s: driver %s, firmware %s, part %s", a.Name, emulatedMark(a.Emulated),
			cmp.Or(a.Driver, unknown), cmp.Or(a.Firmware, unknown), cmp.Or(a.Part, unknown)), a.Error))
		for _, p := range a.Ports {
			lines = append(lines, because(fmt.Sprintf("%s:%d is %s, %s, %g Gbit/s, MTU %d, %s", a.Name, p.Number, p.State, p.LinkLayer,
				float64(p.Mbps)/1000, p.ActiveMTUBytes, plural.Count(len(p.GIDs), "GID")), p.Error))
		}
	}
	for _, library := range m.Libraries {
		if strings.Contains(library, "libibverbs.so") {
			lines = append(lines, library)
		}
	}
	return lines
}

func (a *Archive) internodeLines(n *node) []string {
	r := n.report.RDMA
	switch {
	case n.unreachable != nil, r == nil && n.report.S3RDMA == nil: // nothing was heard
		return nil
	case r == nil:
		return []string{"off"}
	}
	var lines []string
	for _, rail := range r.Rails {
		port, _, _ := strings.Cut(rail.Rail, "@")
		lines = append(lines, fmt.Sprintf("%s%s is %s, traffic class %d", port, emulatedMark(rail.Soft || n.emulated(port)), rail.State, rail.TrafficClass))
	}
	for _, port := range r.Skipped {
		lines = append(lines, because(port.Port+" is not used", port.Why))
	}
	faults := a.pathFaults(r, nil)
	if len(r.Peers) > 0 && !slices.ContainsFunc(r.Peers, func(p admin.RDMAPeer) bool { return p.Transport != rdma }) {
		lines = append(lines, "every path uses RDMA")
	}
	return append(lines, faults...)
}

func (a *Archive) aftermathLines(n *node) []string {
	if n.after == nil || n.after.RDMA == nil || n.report.RDMA == nil {
		return nil
	}
	return a.pathFaults(n.after.RDMA, n.report.RDMA.Fallbacks)
}

// pathFaults lists the fallbacks since an earlier count, and the paths that do not use RDMA.
func (a *Archive) pathFaults(r *admin.RDMAInfo, earlier map[string]uint64) []string {
	var lines, paths []string
	names := a.nodeNames()
	for _, p := range r.Peers {
		if p.Transport != rdma {
			path := fmt.Sprintf("path to node %s over %s uses TCP (%s)", names.Of(ident.Node(p.Node)), p.Rail, p.State)
			paths = append(paths, because(path, names.Annotate(p.Why)))
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(r.Fallbacks)) {
		if shards := r.Fallbacks[reason]; shards > earlier[reason] {
			lines = append(lines, fmt.Sprintf("shards that fell back to TCP: %d (%s)", shards-earlier[reason], reason))
		}
	}
	return append(lines, limited(paths)...)
}

func clientLines(n *node) []string {
	r := n.report.S3RDMA
	if r == nil {
		return nil
	}
	lines := []string{because(r.State, r.Reason)}
	for _, p := range r.Ports {
		name := p.Name + emulatedMark(p.Soft || n.emulated(p.Name))
		if !p.Up {
			lines = append(lines, because(name+" is down", p.Reason))
		}
		if p.Link != nil {
			for _, source := range p.Link.Sources {
				if source.Warning != "" {
					lines = append(lines, because(name, source.Warning))
				}
			}
			for _, t := range p.Link.SelfTests {
				lines = append(lines, because(fmt.Sprintf("%s: %s self-test %s", name, strings.ToUpper(t.Transport), t.Result), t.Reason))
			}
		}
	}
	return lines
}

func settingLines(n *node) []string {
	var lines []string
	for _, s := range redactSettings(n.report.Settings) {
		if s.Value != s.Default && !s.Derived {
			lines = append(lines, s.Name+"="+s.Value)
		}
	}
	return lines
}

func (a *Archive) checkLines() []string {
	check := a.check
	if a.info == nil {
		check = a.localCheck
	}
	if check == nil {
		return nil
	}
	var g grouped
	for _, r := range check.Results {
		if r.Verdict != fabric.Pass && r.Check != "cluster.reached" { // MISSING lists those hosts
			g.add(r.Host, because(strings.TrimSpace(fmt.Sprintf("%s %s %s", r.Verdict, r.Check, r.Subject)), r.Read))
		}
	}
	return append([]string{"Now, without load and without LLDP: " + check.Verdict.String()}, limited(g.lines())...)
}

func savedCheckLines(n *node) []string {
	m := n.report.Machine
	switch {
	case m == nil:
		return nil
	case m.SavedCheck == nil:
		return []string{"no saved result in this archive"}
	}
	return []string{fmt.Sprintf("the saved result (%s, %s) is %s; %s since", m.SavedCheck.Mode, m.SavedCheck.Taken.UTC().Format(time.DateOnly),
		m.SavedCheck.Verdict, plural.Count(len(m.SavedDrift), "change"))}
}

// speedLines gives the range of each kind of measurement, and lists those that failed or used another transport.
func (a *Archive) speedLines() []string {
	var lines, faults []string
	if a.speed.Note != "" {
		lines = append(lines, a.speed.Note)
	}
	names := a.nodeNames()
	pair := func(m measurement) string { return names.Of(ident.Node(m.From)) + " to " + names.Of(ident.Node(m.To)) }
	kinds := map[string][]measurement{}
	for _, m := range a.speed.Results {
		kind := strings.ToUpper(m.Transport) + " " + m.Op + emulatedMark(m.Emulated)
		switch {
		case m.Error != "":
			faults = append(faults, fmt.Sprintf("%s, %s, failed: %s", kind, pair(m), names.Annotate(m.Error)))
		case m.Carried[m.Transport] < m.Bytes:
			faults = append(faults, fmt.Sprintf("%s, %s: %s of %s fell back to TCP", kind, pair(m), humanize(float64(m.Bytes-m.Carried[m.Transport])), humanize(float64(m.Bytes))))
		default:
			kinds[kind] = append(kinds[kind], m)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		list := kinds[kind]
		slices.SortFunc(list, func(x, y measurement) int { return cmp.Compare(x.BytesPerSecond, y.BytesPerSecond) })
		lines = append(lines, fmt.Sprintf("%s\t%s\tmedian %s/s\tslowest %s/s, %s", kind, plural.Count(len(list), "pair"),
			humanize(list[(len(list)-1)/2].BytesPerSecond), humanize(list[0].BytesPerSecond), pair(list[0])))
	}
	return append(lines, limited(faults)...)
}
