package table

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
)

// BacklogList prints the backlogs for people, and below them the details of those that have any.
func BacklogList(w io.Writer, l *admin.BacklogList) error {
	return writeReport(w, func(w io.Writer) {
		if len(l.Backlogs) > 0 {
			fmt.Fprintln(w, "BUCKET\tTARGET\tSTATE\tPENDING\tOLDEST\tLOG\tUNDELIVERED")
		}
		for _, b := range l.Backlogs {
			fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%s\t%s\n", b.From(), b.To(), b.State, b.Pending, cmp.Or(b.Total().Age(), "-"),
				display.Size(b.LogBytes), cmp.Or(b.Total().Undelivered(), "-"))
		}
		for _, b := range l.Backlogs {
			lines := b.Details()
			if len(b.Steps) > 0 {
				lines = append(lines, strings.Split(nextLine(admin.Finding{Steps: b.Steps}.Advice()), "\n")...)
			}
			if len(lines) > 0 {
				fmt.Fprintf(w, "\n%s to %s:\n  %s\n", b.From(), b.To(), strings.Join(lines, "\n  "))
			}
		}
		for _, g := range l.Unanswered {
			fmt.Fprintf(w, "Metadata group %d did not answer, so its backlogs are unknown: %s\n", g.Group, terminal.Line(g.Error))
		}
	})
}

// Backlog prints the backlog for people.
func Backlog(w io.Writer, b *admin.Backlog) error {
	return BacklogList(w, &admin.BacklogList{Backlogs: []admin.Backlog{*b}})
}

// writeBacklogRows adds a line for each target to the summary of an Info.
func writeBacklogRows(s *admin.BacklogSummary, row func(label, text string)) {
	if s == nil {
		return
	}
	for _, t := range s.Targets {
		text := fmt.Sprintf("%s to %s: %s", plural.Count(t.Buckets, "bucket"), t.Target, t.State)
		if t.Pending > 0 {
			text += fmt.Sprintf(", %s and %s behind", plural.Count(int(t.Pending), "change"), t.Age())
		}
		row(string(t.Kind), strings.TrimSuffix(text+", "+t.Undelivered(), ", "))
	}
	if !s.Complete {
		row("backlogs", "some are unknown, because a metadata group did not answer")
	}
}

// ReplicationFailures prints the failures for people.
func ReplicationFailures(w io.Writer, f *admin.ReplicationFailures) error {
	return writeReport(w, func(w io.Writer) {
		if len(f.Failures) == 0 {
			fmt.Fprintf(w, "No key has failed. To see what is still pending: objstore admin replication status %s\n", f.Bucket)
			return
		}
		fmt.Fprintln(w, "KEY\tVERSION ID\tREASON\tSINCE\tERROR")
		for _, x := range f.Failures {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", terminal.Quote(x.Key), cmp.Or(x.VersionID, "-"), x.Reason, display.UTC(x.Since), terminal.Line(x.Error))
		}
		for _, s := range f.Steps() {
			fmt.Fprintf(w, "\n%s\n", admin.Finding{Steps: []admin.Step{s}}.Advice())
		}
		if f.Next != "" {
			fmt.Fprintf(w, "\nThe list continues. Run the command again with --after %s\n", f.Next)
		}
	})
}
