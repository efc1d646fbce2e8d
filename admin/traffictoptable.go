package admin

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"objstore/internal/base/cli/terminal"
)

// WriteTable prints the busiest callers as rates, and the slowest requests.
func (t *TopRequests) WriteTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(t.Users.Entries) == 0 {
		fmt.Fprintf(tw, "No S3 request was reported for the last %.0f seconds.\n", t.BusiestSeconds)
	} else {
		fmt.Fprintf(tw, "The busiest in the last %.0f seconds:\n", t.BusiestSeconds)
	}
	t.writeBusiest(tw, "USER", &t.Users)
	t.writeBusiest(tw, "BUCKET", &t.Buckets)
	t.writeBusiest(tw, "CLIENT", &t.Clients)
	t.writeBusiest(tw, "ANONYMOUS CLIENT", &t.AnonymousClients)
	t.writeSlowest(tw)
	for _, n := range t.Missing {
		fmt.Fprintf(tw, "warning: these lists lack the requests of %s: %s\n", tableCell(n.Name), tableCell(n.Error))
	}
	return tw.Flush()
}

func (t *TopRequests) writeBusiest(w io.Writer, heading string, b *Busiest) {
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

func (t *TopRequests) writeSlowest(w io.Writer) {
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
			shortDuration(r.ClusterSeconds), r.Status, size(r.Bytes), terminal.Line(r.User), terminal.Line(r.Client), terminal.Line(request))
	}
	if hidden {
		fmt.Fprintln(w, "To see an object's name, you need s3:ListBucket for it.")
	}
}
