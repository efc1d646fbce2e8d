package admin

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

const (
	uncountedShards = "; shards on drives that are unavailable or still being inventoried are not counted"
	awaitsRestart   = "replaced, waiting for a node restart"
)

// WriteTable prints the cluster for people.
func (i *Info) WriteTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	health := cmp.Or(i.Health, i.Assess())
	fmt.Fprintf(w, "%s: %s\nNext: %s\n\n", strings.ToUpper(string(health.Status)), health.Summary, health.NextAction)
	formed := "formed"
	if !i.Formed {
		formed = fmt.Sprintf("forming: %d of %s joined", len(i.Nodes), plural(i.Expect, "node"))
	}
	profile := fmt.Sprintf("%s, map epoch %d, %s", i.Profile, i.MapEpoch, plural(i.PGs, "placement group"))
	if !i.Formed {
		profile = "not fixed yet: it is chosen when the cluster forms"
	}
	fmt.Fprintf(tw, "cluster\t%s (%s)\nprofile\t%s\nbuckets\t%d\n", i.ClusterID, formed, profile, i.Buckets)
	if i.Format != 0 && i.Format < i.NewestFormat {
		fmt.Fprintf(tw, "upgrade\tnot finalized, format level %d of %d; see objstore admin upgrade status\n", i.Format, i.NewestFormat)
	}
	uncounted := ""
	if !i.Repair.Incomplete && slices.ContainsFunc(i.Drives, DriveInfo.LacksShards) { // the answer of an older node
		uncounted = uncountedShards
	}
	fmt.Fprintf(tw, "repair\t%s%s\n%sreported by\tnode %s\n", i.Repair, uncounted, i.redundancyRow()+i.movesRow(), i.nodeName(i.AnsweredBy))
	i.writeNodes(tw)
	fmt.Fprintln(tw, "\nDRIVE\tNODE\tSTATE\tCAPACITY\tFREE\tSHARDS\tPATH")
	for _, d := range i.Drives {
		if d.State == driveRemoved {
			continue
		}
		state := d.State + i.layoutState(d)
		if d.AwaitsRestart {
			state = awaitsRestart
		} else if d.Cause != "" {
			state += " (" + d.Cause + ")"
		}
		shards := fmt.Sprint(d.Shards)
		if d.State == StateMissing || d.State == StateUnknown || d.Unreadable || d.CapacityBytes == 0 { // nobody has counted them
			shards = "?"
		}
		fmt.Fprintf(tw, "%d\t%d\t%s\t%s\t%s\t%s\t%s\n", d.ID, d.Node, state, human(d.CapacityBytes), human(d.FreeBytes), shards, d.Path)
	}
	writeS3RDMA(tw, i.S3RDMA)
	if err := tw.Flush(); err != nil {
		return err
	}
	if err := writeRDMA(w, i.RDMA); err != nil {
		return err
	}
	if health.Status == HealthHealthy { // the sentences assume that nothing has failed yet
		for _, s := range i.Survives {
			fmt.Fprintf(w, "\n%s", s)
		}
	}
	for _, s := range i.Warnings {
		fmt.Fprintf(w, "\nwarning: %s", s)
	}
	_, err := fmt.Fprintln(w)
	return err
}

func (i *Info) writeNodes(w io.Writer) {
	racks := slices.ContainsFunc(i.Nodes, func(n NodeInfo) bool { return n.Rack != "" })
	rack := func(text string) string {
		if !racks {
			return ""
		}
		return "\t" + cmp.Or(text, "-")
	}
	fmt.Fprintf(w, "\nNODE\tNAME\tSTATE\tLEADS\tS3\tADMIN\tINTERNODE%s\n", rack("RACK"))
	for _, n := range i.Nodes {
		if n.Maintenance {
			n.State += ", maintenance"
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%d\t%s\t%s\t%s%s\n", n.ID, n.Name, n.State, n.Leaders, n.S3, n.Admin, n.Internode, rack(n.Rack))
	}
}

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
	fmt.Fprintf(tw, "object\t%s/%s\nversion\t%s\nsize\t%d bytes\netag\t%s\nprofile\t%s\n", o.Bucket, o.Key, o.Version, o.Size, o.ETag, o.Profile)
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
		fmt.Fprintf(tw, "%d\t%s\t%d\t%s\t%d\t%s\t%s\t%d\t%d\n", s.Part, s.Blob, s.Index, s.Node, s.Drive, s.State, s.Path, s.Offset, s.Length)
	}
	return tw.Flush()
}

// plural counts things whose plural ends in s.
func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// WriteTable prints the measurements for people, with the transport that carried most of the bytes first.
func (r *SpeedReport) WriteTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "FROM\tTO\tOP\tMIB/S\tSHARDS\tCARRIED BY")
	for _, x := range r.Results {
		if x.Error != "" {
			fmt.Fprintf(tw, "%d\t%d\t%s\t-\t-\t%s\n", x.From, x.To, x.Op, x.Error)
			continue
		}
		fmt.Fprintf(tw, "%d\t%d\t%s\t%.1f\t%d\t%s\n", x.From, x.To, x.Op, x.BytesPerSecond/(1<<20), x.Shards, carriedBy(x.Carried))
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
