package table

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
	"objstore/internal/ident"
)

// TopRequests prints the busiest callers as rates, and the slowest requests.
func TopRequests(w io.Writer, t *admin.TopRequests) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(t.Users.Entries) == 0 {
		fmt.Fprintf(tw, "No S3 request was reported for the last %.0f seconds.\n", t.BusiestSeconds)
	} else {
		fmt.Fprintf(tw, "The busiest in the last %.0f seconds:\n", t.BusiestSeconds)
	}
	writeBusiest(tw, t, "USER", &t.Users)
	writeBusiest(tw, t, "BUCKET", &t.Buckets)
	writeBusiest(tw, t, "CLIENT", &t.Clients)
	writeBusiest(tw, t, "ANONYMOUS CLIENT", &t.AnonymousClients)
	writeSlowest(tw, t)
	for _, n := range t.Missing {
		cause := ident.NodeNames{ident.Node(n.Node): n.Name}.Annotate(n.Error)
		fmt.Fprintf(tw, "warning: these lists lack the requests of %s: %s\n", tableCell(n.Name), tableCell(cause))
	}
	return tw.Flush()
}

// TopSummary prints one line with the busiest user, bucket and client, and one with the slowest request.
func TopSummary(w io.Writer, t *admin.TopRequests) error {
	return writeReport(w, func(tw io.Writer) {
		var busiest []string
		add := func(kind string, b *admin.Busiest) {
			if len(b.Entries) > 0 {
				busiest = append(busiest, kind+" "+terminal.Line(b.Entries[0].Name))
			}
		}
		add("user", &t.Users)
		add("bucket", &t.Buckets)
		add("client", &t.Clients)
		if len(t.Clients.Entries) == 0 {
			add("anonymous client", &t.AnonymousClients)
		}
		partial := ""
		if len(t.Missing) > 0 {
			partial = " (without " + plural.Count(len(t.Missing), "node") + ")"
		}
		fmt.Fprintf(tw, "Busiest%s: %s\n", partial, cmp.Or(strings.Join(busiest, ", "), "none"))
		slowest := "none"
		if len(t.Slowest) > 0 {
			r := &t.Slowest[0]
			slowest = fmt.Sprintf("%s on %s took %s", tableCell(r.Operation), tableCell(r.Node), shortDuration(r.Seconds))
		}
		fmt.Fprintf(tw, "Slowest%s: %s. --verbose has the full lists.\n", partial, slowest)
	})
}

func writeBusiest(w io.Writer, t *admin.TopRequests, heading string, b *admin.Busiest) {
	perSecond := func(n uint64) float64 { return float64(n) / max(t.BusiestSeconds, 1) }
	rate := func(bytes uint64) string {
		if bytes == 0 {
			return "-"
		}
		return byteRate(perSecond(bytes))
	}
	if len(b.Entries) > 0 || b.MaxErrorRequests > 0 {
		fmt.Fprintf(w, "\n%s\tREQUESTS/S\tRECEIVED\tSENT\tBY RDMA\tCOPIED\n", heading)
	}
	for _, l := range b.Entries {
		fmt.Fprintf(w, "%s\t%.2f\t%s\t%s\t%s\t%s\n", terminal.Line(l.Name), perSecond(l.Requests),
			rate(l.ReceivedBytes), rate(l.SentBytes), rate(l.RDMABytes), rate(l.CopiedBytes))
	}
	if b.MaxErrorRequests > 0 || b.MaxErrorBytes > 0 {
		fmt.Fprintf(w, "There were too many to count exactly. Each may lack up to %.2f requests/s and %s.\n",
			perSecond(b.MaxErrorRequests), byteRate(perSecond(b.MaxErrorBytes)))
	}
}

func writeSlowest(w io.Writer, t *admin.TopRequests) {
	if len(t.Slowest) == 0 {
		fmt.Fprintf(w, "\nNo slow request was reported for the last %.0f minutes.\n", t.SlowestSeconds/60)
		return
	}
	fmt.Fprintf(w, "\nThe slowest requests in the last %.0f minutes:\n\n", t.SlowestSeconds/60)
	fmt.Fprintln(w, "START (UTC)\tREQUEST ID\tNODE\tTOOK\tSLOT\tCLIENT\tCLUSTER\tSTATUS\tSIZE\tUSER\tADDRESS\tREQUEST")
	hidden := false
	for i := range t.Slowest {
		r := &t.Slowest[i]
		request := r.Operation + " " + r.Bucket
		switch {
		case r.KeyHidden:
			request += " (name hidden)"
			hidden = true
		case r.Key != "":
			request += "/" + r.Key
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\t%s\t%s\t%s\n", r.Started.UTC().Format(time.TimeOnly),
			terminal.Line(r.ID), tableCell(r.Node), shortDuration(r.Seconds), shortDuration(r.SlotSeconds), shortDuration(r.ClientSeconds),
			shortDuration(r.ClusterSeconds), r.Status, display.Size(r.Bytes), terminal.Line(r.User), terminal.Line(r.Client), terminal.Line(request))
	}
	if hidden {
		fmt.Fprintln(w, "To see an object's name, you need s3:ListBucket for it.")
	}
}
