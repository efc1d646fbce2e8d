package table

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"objstore/admin"
)

// writeS3RDMADirect prints a line for each node on which direct placement is on.
func writeS3RDMADirect(w io.Writer, i *admin.Info) {
	head := false
	notPlaced := map[string]int64{}
	for _, n := range i.S3RDMA {
		d := n.Direct
		if d == nil {
			continue
		}
		if !head {
			head = true
			fmt.Fprintln(w, "\nDIRECT PLACEMENT\tNODE\tPLACED BYTES\tGATEWAY BYTES\tSERVED BYTES\tNOT PLACED")
		}
		var not int64
		for _, n := range d.NotPlaced {
			not += n
		}
		share := "-"
		if d.PlacedBytes+d.GatewayBytes > 0 {
			share = fmt.Sprintf("%.1f %%", 100*d.Share())
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%d transfers\n", share, nodeName(i, n.Node), d.PlacedBytes, d.GatewayBytes, d.ServedBytes, not)
		for reason, n := range d.NotPlacedBytes {
			notPlaced[reason] += n
		}
	}
	var reasons []string
	for _, reason := range slices.Sorted(maps.Keys(notPlaced)) {
		if n := notPlaced[reason]; n > 0 {
			reasons = append(reasons, tableCell(reason)+" "+measured(n))
		}
	}
	if len(reasons) > 0 {
		fmt.Fprintf(w, "sent by gateways: %s\n", strings.Join(reasons, ", "))
	}
}
