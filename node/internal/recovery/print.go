package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/cluster"
	"objstore/internal/base/plural"
	"objstore/internal/edge/arn"
	"objstore/keys/kms"
	"objstore/metadata/host"
	"objstore/node/internal/health/condition"
)

const maxListed = 8 // names in one cell of the plan

// String describes the plan for the operator.
func (p *Plan) String() string {
	var b strings.Builder
	var survivors, lost, lostDrives []string
	for _, s := range p.survivors {
		survivors = append(survivors, s.Name)
	}
	for _, id := range p.record.Lost {
		lost = append(lost, p.view.NodeName(id))
	}
	for _, id := range p.options.LostDrives {
		lostDrives = append(lostDrives, fmt.Sprint(id))
	}
	fmt.Fprintf(&b, "Surviving nodes: %s\n", strings.Join(survivors, ", "))
	if len(lost) > 0 {
		fmt.Fprintf(&b, "Lost nodes, which can never rejoin: %s\n", strings.Join(lost, ", "))
	}
	if len(lostDrives) > 0 {
		fmt.Fprintf(&b, "Lost drives, which can never be used again: %s\n", strings.Join(lostDrives, ", "))
	}
	b.WriteString("\n")
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "GROUP\tCONTINUES FROM\tMAY BE LOST\tBUCKETS")
	for i := range p.groups {
		g, buckets := &p.groups[i], "(cluster map and list of buckets)"
		if g.ID != 0 {
			buckets = listNames(bucketsOf(p.view, g.ID))
		}
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\n", g.ID, g.describeSource(), describeLoss(p.record.Groups[i]), buckets)
	}
	_ = table.Flush() // a strings.Builder cannot fail
	b.WriteString("\n")
	for _, note := range p.notes() {
		b.WriteString(note + "\n")
	}
	return b.String()
}

func (g *groupPlan) describeSource() string {
	switch g.source {
	case cluster.SourceMajority:
		return "its surviving majority"
	case cluster.SourceSurvivor:
		return fmt.Sprintf("replica on %s, drive %d", g.best.on.Name, host.ReplicaDrive(g.best.Replica))
	case cluster.SourceBackup:
		return "the backup"
	default:
		return "nothing"
	}
}

func describeLoss(g cluster.RecoveredGroup) string {
	switch {
	case g.Source == cluster.SourceMajority:
		return "nothing"
	case g.Source == cluster.SourceEmpty:
		return "EVERYTHING"
	case g.Newest == 0:
		return "writes that this replica missed"
	}
	return "writes after " + time.UnixMilli(g.Newest).UTC().Format(time.RFC3339)
}

// damageNotes describes the stores and replicas that cannot be used.
func (p *Plan) damageNotes() []string {
	var notes []string
	add := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	for _, s := range p.survivors {
		for _, d := range s.Drives {
			if d.Damage != "" {
				add("The metadata in %s on %s is damaged, and is set aside as %s: %s", d.Path, s.Name, d.SetAside, d.Damage)
			}
		}
		for _, r := range s.Replicas {
			if r.Unusable != "" {
				add("The replica of group %d on %s is not used: %s.", r.Group, s.Name, r.Unusable)
			}
		}
	}
	return notes
}

// unusedBackupNotes names the groups that stay without the objects that the backup has.
func (p *Plan) unusedBackupNotes() []string {
	var notes []string
	for _, g := range p.groups {
		if g.source != cluster.SourceBackup && p.restartedAfterBackup(g.ID, cluster.SourceEmpty) {
			notes = append(notes, fmt.Sprintf("The backup is not used for group %d. The group was recreated empty and has buckets again, "+
				"which a restore would overwrite.", g.ID))
		}
	}
	return notes
}

// notes returns the consequences that the table does not show.
func (p *Plan) notes() []string {
	unused := p.unusedBackupNotes()
	notes := append(p.damageNotes(), unused...)
	add := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	if p.self.backup != nil && len(unused) == 0 && !p.usesBackup() && !p.self.reissued { // reissued keys come from it
		add("The backup is not used, because the surviving replicas are at least as new.")
	}
	for _, b := range p.record.Buckets {
		if b.Renamed {
			add("A bucket that is missing from the list of buckets gets the name %s.", b.Name)
		} else {
			add("Bucket %s has LOST all its objects, and is recreated empty.", b.Name)
		}
	}
	after := condition.Recovered(p.view)
	live := 0
	gone := 0
	moving := 0
	for pg := range p.view.LivePGs() {
		live++
		if after.Gone(pg) > int(pg.Profile.M) {
			gone++
		} else if after.Lacking(pg) > int(pg.Profile.M) {
			moving++
		}
	}
	if gone > 0 {
		add("%d of %d placement groups have too few drives left. Their objects are LOST, except those of up to 8 KiB.", gone, live)
	}
	if moving > 0 {
		add("%d of %d placement groups were moving to or from a lost drive. Some of their objects may be LOST.", moving, live)
	}
	notes = append(notes, p.keyNotes...)
	if p.level < p.view.Format {
		add("The format level rises from %d to %d. The previous release can no longer open the data folders.", p.level, p.view.Format)
	}
	if keys := p.masterKeys(); len(keys) > 0 {
		add("To read encrypted objects, the nodes need these master keys: %s.", strings.Join(keys, ", "))
	}
	for _, t := range p.view.Targets {
		if t.Kind == arn.S3 {
			add("Replication of every bucket is PAUSED, because its destination may be newer. " +
				"Copy back what you need, and then run objstore admin replication resume BUCKET.")
			break
		}
	}
	add("No shard is deleted until you run objstore admin recovery finish.")
	return notes
}

func (p *Plan) masterKeys() []string {
	keys := kms.Labels(p.view, nil)
	if p.usesBackup() {
		keys = append(keys, p.self.backup.header.MasterKeys...)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (p *Plan) usesBackup() bool {
	return slices.ContainsFunc(p.groups, func(g groupPlan) bool { return g.source == cluster.SourceBackup })
}

func listNames(names []string) string {
	return cmp.Or(plural.First(names, maxListed), "none")
}
