package admin

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"objstore/internal/base/cli/terminal"
)

const uncountedShards = "; shards on drives that are unavailable or still being inventoried are not counted"

// String is for people.
func (r RepairInfo) String() string {
	known := ""
	if !r.Known {
		known = " (incomplete: a metadata group did not answer)"
	} else if r.Incomplete {
		known = uncountedShards
	}
	return fmt.Sprintf("%d pending, %d lost%s", r.Pending, r.Lost, known)
}

// WriteTable prints the object for people.
func (o *ObjectReport) WriteTable(w io.Writer) error {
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

// WriteTable prints the measurements for people, with the transport that carried most of the bytes first.
func (r *SpeedReport) WriteTable(w io.Writer) error {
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

// human writes a size with three digits; a size of 0 is one that is not known.
func human(n uint64) string {
	if n == 0 {
		return "?"
	}
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	v, u := float64(n), 0
	for v >= 1000 && u < len(units)-1 {
		v, u = v/1024, u+1
	}
	if v >= 100 || u == 0 {
		return fmt.Sprintf("%.0f %s", v, units[u])
	}
	return fmt.Sprintf("%.1f %s", v, units[u])
}
