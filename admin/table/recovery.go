package table

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
)

// RecoveryStatus prints the state of the recovery, the next action, and the time that each group may have lost.
func RecoveryStatus(w io.Writer, s *admin.RecoveryStatus) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	switch {
	case s.Open:
		fmt.Fprintf(tw, "RECOVERING since %s. Nothing is deleted until the recovery is finished.\nNext: objstore admin recovery report\n", display.UTC(s.Began))
	case s.Began.IsZero():
		fmt.Fprintln(tw, "This cluster has had no disaster recovery.")
	default:
		fmt.Fprintf(tw, "FINISHED: the recovery of %s has ended, and deletion is on.\n", display.UTC(s.Began))
	}
	writeLosses(tw, s)
	return tw.Flush()
}

func writeLosses(tw io.Writer, s *admin.RecoveryStatus) {
	if len(s.LostNodes) > 0 {
		fmt.Fprintf(tw, "Lost nodes: %s\n", strings.Join(s.LostNodes, ", "))
	}
	for _, b := range s.Buckets {
		if b.Renamed {
			fmt.Fprintf(tw, "Bucket %s has a new name, because its own was lost.\n", b.Name)
		} else {
			fmt.Fprintf(tw, "Bucket %s was recreated empty, because its records were lost.\n", b.Name)
		}
	}
	header := "\nInline objects, deletes and bucket changes in these periods may be lost without a trace:\nGROUP\tSOURCE\tFROM\tTO\tBUCKETS\n"
	for _, g := range s.Groups {
		if g.Complete {
			continue
		}
		from, buckets := "the beginning", cmp.Or(strings.Join(g.Buckets, ", "), "-")
		if !g.From.IsZero() {
			from = display.UTC(g.From)
		}
		if g.Group == 0 {
			buckets = "(the list of buckets, users, keys, policies and settings)"
		}
		fmt.Fprintf(tw, "%s%d\t%s\t%s\t%s\t%s\n", header, g.Group, g.Source, from, display.UTC(g.To), buckets)
		header = ""
	}
}

// RecoveryFindings prints findings as a table, followed by an empty line. It prints nothing if there are none.
func RecoveryFindings(w io.Writer, list []admin.RecoveryFinding) error {
	if len(list) == 0 {
		return nil
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "FINDING\tBUCKET\tKEY\tPART\tSIZE\tSHARDS\tNEEDED\tNOTE")
	for _, f := range list {
		part := "-"
		if f.Part != 0 {
			part = strconv.Itoa(f.Part)
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%d\t%d\t%d\t%s\n", f.Kind, cmp.Or(f.Bucket, "?"), cmp.Or(terminal.Quote(f.Key), "?"), part, f.Size, f.Shards, f.Needed, findingNote(&f))
	}
	fmt.Fprintln(tw)
	return tw.Flush()
}

func findingNote(f *admin.RecoveryFinding) string {
	var notes []string
	if f.Kind == admin.FindingUnrecorded {
		notes = []string{"too few shards", map[string]string{
			admin.CurrentNone: "the key is absent", admin.CurrentOlder: "the key has an older version", admin.CurrentNewer: "the key was written again",
			admin.CurrentUnknown: "the key's state is unknown",
		}[f.Current]}
		if f.Shards >= f.Needed {
			notes[0] = "enough shards"
		}
	}
	if f.VersionInfo != (admin.VersionInfo{}) && f.VersionInfo != (admin.VersionInfo{VersionID: "null"}) {
		notes = append(notes, "version "+describeVersion(f.VersionInfo))
	}
	if f.Detail != "" {
		notes = append(notes, f.Detail)
	}
	return cmp.Or(strings.Join(notes, "; "), "-")
}

// RecoverySummary prints the totals, what was not checked, and the next action.
func RecoverySummary(w io.Writer, s *admin.RecoverySummary) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "Objects and parts, without inline objects:\n  readable\t%d\n", s.Readable)
	if len(s.KeyProblems) > 0 {
		fmt.Fprintf(tw, "  without key\t%d\tare intact, but need a master key\n", s.WithoutKey)
	}
	fmt.Fprintf(tw, "  unreadable\t%d\thave a record but too few shards\n", s.Unreadable)
	fmt.Fprintf(tw, "  unrecorded\t%d\thave shards but no record (%d bytes)\n", s.Unrecorded, s.UnrecordedBytes)
	fmt.Fprintf(tw, "  unknown\t%d\tcould not be checked\n", s.Unknown)
	fmt.Fprintf(tw, "  in open uploads\t%d\tare losses only if their upload had been completed\n  garbage\t%d\tare not losses\n", s.OpenUploadParts, s.Garbage)
	if s.Relinked > 0 {
		fmt.Fprintf(tw, "Relinked %s to re-encoded shards.\n", plural.Count(int(s.Relinked), "record"))
	}
	if s.Reconciled > 0 {
		fmt.Fprintf(tw, "The map now includes the shards of %s that had moved to other drives.\n", plural.Count(s.Reconciled, "slot"))
	}
	for _, problem := range s.KeyProblems {
		fmt.Fprintf(tw, "Encrypted objects: %s\n", problem)
	}
	for _, u := range s.Unchecked {
		fmt.Fprintf(tw, "Not checked: %s: %s\n", u.What, u.Error)
	}
	writeLosses(tw, &s.Status)
	switch {
	case !s.Status.Open:
		fmt.Fprintln(tw, "\nThe recovery is finished, and deletion is on.")
	case len(s.Blockers) > 0:
		fmt.Fprintf(tw, "\nThe recovery cannot be finished yet:\n  %s\n", strings.Join(s.Blockers, "\n  "))
	default:
		fmt.Fprintf(tw, "\nFinishing turns deletion on. It permanently deletes the garbage and the shards of %s.\n", plural.Count(int(s.Unrecorded), "unrecorded write"))
		if len(s.Unchecked) > 0 {
			fmt.Fprintln(tw, "If an unchecked drive returns, its unrecorded and misplaced shards are deleted too.")
		}
		fmt.Fprintf(tw, "Next: Save this report, then run: objstore admin recovery finish --confirm %s\n", s.Confirm)
	}
	return tw.Flush()
}
