package table

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/plural"
)

// Rebalance prints the state, the next action and the details.
func Rebalance(w io.Writer, r *admin.Rebalance) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "%s: %s\n%s\n\n", strings.ToUpper(string(r.State)), r.Summary, nextLine(r.NextAction))
	if r.RemainingMoves() > 0 {
		fmt.Fprintf(tw, "progress\t%s\n", r.Progress(r.MovedBytes))
	}
	if r.Reencoding != nil {
		fmt.Fprintf(tw, "retirement\t%s\n", r.Reencoding.Progress())
	}
	if r.Paused {
		fmt.Fprintln(tw, "paused\tonly rebuilds run until objstore admin rebalance resume")
	}
	if r.Cancelled {
		fmt.Fprintln(tw, "balancing\toff since a cancel, until objstore admin rebalance resume")
	}
	for _, h := range r.Holds {
		fmt.Fprintf(tw, "held\t%s\n", h)
	}
	if len(r.Maintenance) > 0 {
		fmt.Fprintf(tw, "maintenance\t%s\n", plural.Enumerate("node", r.Maintenance))
	}
	if len(r.Standby) > 0 {
		names := make([]string, len(r.Standby))
		for i, d := range r.Standby {
			names[i] = fmt.Sprintf("%d (%s)", d.Drive, d.Node)
		}
		fmt.Fprintf(tw, "standby\t%s: no data until objstore admin node activate\n", plural.Enumerate("drive", names))
	}
	for _, p := range r.Profiles {
		fmt.Fprintf(tw, "profile %s\t%s, %s\n", p.Profile, profileData(&p), profileRole(&p))
	}
	writeMoves(tw, r.Moves)
	if len(r.Draining) > 0 {
		fmt.Fprintln(tw, "\nDRAINING DRIVE\tNODE\tSLOTS\tREPLICAS\tSTATE")
	}
	for _, d := range r.Draining {
		state := "draining"
		if d.Drained {
			state = "drained"
		}
		fmt.Fprintf(tw, "%d\t%s\t%d\t%d\t%s\n", d.Drive, d.Node, d.Slots, d.Replicas, state)
	}
	if len(r.Down) > 0 {
		fmt.Fprintln(tw, "\nDOWN DRIVE\tNODE\tSINCE\tSLOTS\tREBUILD")
	}
	for _, d := range r.Down {
		since := "just now"
		if !d.Since.IsZero() {
			since = d.Since.UTC().Format(time.RFC3339)
		}
		fmt.Fprintf(tw, "%d\t%s\t%s\t%d\t%s\n", d.Drive, d.Node, since, d.Slots, rebuildText(&d))
	}
	return tw.Flush()
}

func rebuildText(d *admin.DownDrive) string {
	switch {
	case d.Slots == 0:
		return "nothing left to rebuild"
	case d.Held:
		return "held"
	case d.Out || d.RebuildAt.IsZero(): // or a drain rebuilds it
		return "started"
	}
	return "starts at " + d.RebuildAt.UTC().Format(time.RFC3339)
}

func profileData(p *admin.ProfileUse) string {
	if !p.Known {
		return "not counted yet"
	}
	return display.Size(p.Bytes)
}

func profileRole(p *admin.ProfileUse) string {
	if p.Default {
		return "the default"
	}
	if p.Retiring {
		return "being retired"
	}
	return "older objects only"
}

func writeMoves(w io.Writer, moves []admin.MoveCount) {
	if len(moves) > 0 {
		fmt.Fprintln(w, "\nREASON\tSTARTED\tQUEUED\tTO MOVE")
	}
	for _, m := range moves {
		fmt.Fprintf(w, "%s\t%d\t%d\t%s\n", m.Reason, m.Started, m.Queued, display.Size(m.Bytes))
	}
}

// RebalancePlan prints the moves by reason and each drive's share.
func RebalancePlan(w io.Writer, p *admin.RebalancePlan) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	moves, bytes := 0, uint64(0)
	for _, m := range p.Moves {
		moves, bytes = moves+m.Started+m.Queued, bytes+m.Bytes
	}
	switch {
	case p.Refusal != "":
		fmt.Fprintf(tw, "The drain would be refused: %s\n", p.Refusal)
	case moves == 0:
		fmt.Fprintln(tw, "Nothing would move.")
	default:
		fmt.Fprintf(tw, "%s would move, about %s. This command has changed nothing.\n", plural.Count(moves, "slot"), display.Size(bytes))
	}
	fmt.Fprint(tw, usableLine(p.UsableAfter, "Usable space afterwards"))
	for _, n := range p.Notes {
		fmt.Fprintf(tw, "Note: %s\n", n)
	}
	writeMoves(tw, p.Moves)
	racks, heading := slices.ContainsFunc(p.Drives, func(d admin.DriveShare) bool { return d.Rack != "" }), "NODE"
	if racks {
		heading = "NODE\tRACK"
	}
	fmt.Fprintf(tw, "\nDRIVE\t%s\tSTATE\tSLOTS\tPLANNED\tIDEAL\tUSED\tGAINS\tLOSES\n", heading)
	for _, d := range p.Drives {
		if racks {
			d.Node += "\t" + cmp.Or(d.Rack, "-")
		}
		fmt.Fprintf(tw, "%d\t%s\t%s\t%d\t%d\t%.1f\t%s\t%s\t%s\n", d.Drive, d.Node, d.State, d.Slots, d.PlannedSlots, d.IdealSlots,
			display.Size(d.UsedBytes), display.Size(d.InBytes), display.Size(d.OutBytes))
	}
	return tw.Flush()
}

// Profiles prints the profiles and what the default survives.
func Profiles(w io.Writer, p *admin.Profiles) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "New objects use profile %s.\n%s\nPROFILE\tPLACEMENT GROUPS\tDATA\tUSE\n", p.Default, usableLine(p.Usable, "Usable space"))
	for _, u := range p.Profiles {
		fmt.Fprintf(tw, "%s\t%d\t%s\t%s\n", u.Profile, u.PGs, profileData(&u), profileRole(&u))
	}
	if r := p.Reencoding; r != nil {
		fmt.Fprintf(tw, "\nRetirement: %s.\n", r.Progress())
		for _, h := range r.Holds {
			fmt.Fprintf(tw, "Held: %s\n", h)
		}
	}
	fmt.Fprintf(tw, "\n%s\n", strings.Join(p.Survives, "\n"))
	return tw.Flush()
}

// LayoutChange prints what has changed and what to do next.
func LayoutChange(w io.Writer, c *admin.LayoutChange) error {
	lines := append([]string{c.Summary}, c.Notes...)
	if c.NextAction != "" {
		lines = append(lines, nextLine(c.NextAction))
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

// RetirementPlan prints the sizes, the resulting protection and the warnings.
func RetirementPlan(w io.Writer, p *admin.RetirementPlan) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "The data of profile %s would be re-encoded to %s. This command has changed nothing.\n\n", p.Profile, p.Target)
	if p.Known {
		fmt.Fprintf(tw, "data\t%s\nspace needed\t%s\nspace released\t%s\n", display.Size(p.Bytes), display.Size(p.NeededBytes), display.Size(p.ReleasedBytes))
	} else {
		fmt.Fprintln(tw, "data\tnot counted yet; run the command again later")
	}
	fmt.Fprintf(tw, "\nAfterwards:\n%s%s\n", usableLine(p.UsableAfter, "Usable space"), strings.Join(p.Survives, "\n"))
	for _, warning := range p.Warnings {
		fmt.Fprintf(tw, "Warning: %s\n", warning)
	}
	return tw.Flush()
}

// usableLine returns the space as a sentence on a line of its own, or "" for nil.
func usableLine(u *admin.UsableSpace, label string) string {
	if u == nil {
		return ""
	}
	return fmt.Sprintf("%s: %s.\n", label, u)
}
