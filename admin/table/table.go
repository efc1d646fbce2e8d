package table

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
)

// ObjectReport prints the object for people.
func ObjectReport(w io.Writer, o *admin.ObjectReport) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "object\t%s\nversion\t%s\nsize\t%d bytes\netag\t%s\nprofile\t%s\n",
		terminal.Quote(o.Bucket+"/"+o.Key), o.Version, o.Size, o.ETag, o.Profile)
	if o.VersionID != "" {
		fmt.Fprintf(tw, "version ID\t%s\n", o.VersionID)
	}
	if o.Inline {
		fmt.Fprintln(tw, "body\tstored inline with the metadata (no shards)")
	}
	if len(o.Shards) > 0 {
		fmt.Fprintln(tw, "\nPART\tBLOB\tINDEX\tNODE\tDRIVE\tSTATE\tPATH\tOFFSET\tLENGTH")
	}
	for _, s := range o.Shards {
		fmt.Fprintf(tw, "%d\t%s\t%d\t%s\t%d\t%s\t%s\t%d\t%d\n", s.Part, s.Blob, s.Index, s.Node, s.Drive, s.State, terminal.Line(s.Path), s.Offset, s.Length)
	}
	return tw.Flush()
}

// SpeedReport prints the measurements for people, with the transport that carried most of the bytes first.
func SpeedReport(w io.Writer, r *admin.SpeedReport) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "FROM\tTO\tOP\tMIB/S\tSHARDS\tCARRIED BY")
	for _, x := range r.Results {
		pair := nodeLabel(x.FromName, x.From) + "\t" + nodeLabel(x.ToName, x.To)
		if x.Error != "" {
			fmt.Fprintf(tw, "%s\t%s\t-\t-\t%s\n", pair, x.Op, x.Error)
			continue
		}
		fmt.Fprintf(tw, "%s\t%s\t%.1f\t%d\t%s\n", pair, x.Op, x.BytesPerSecond/(1<<20), x.Shards, carriedBy(x.Carried))
	}
	return tw.Flush()
}

// carriedBy names the transports with their share of the bytes.
func carriedBy(carried map[string]uint64) string {
	var names []string
	total := uint64(0)
	for name, n := range carried {
		names, total = append(names, name), total+n
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(carried[b], carried[a]), cmp.Compare(a, b))
	})
	if len(names) == 1 {
		return names[0]
	}
	for i, name := range names {
		names[i] = fmt.Sprintf("%s %.1f %%", name, 100*float64(carried[name])/float64(total))
	}
	return strings.Join(names, ", ")
}

func count[T any](items []T, match func(T) bool) (n int) {
	for _, item := range items {
		if match(item) {
			n++
		}
	}
	return n
}
