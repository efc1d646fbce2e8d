package admin

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// S3RDMADirect is what one node has counted of direct placement since it started: of GETs that it was asked, and of what
// it placed for nodes that were asked.
type S3RDMADirect struct {
	All           int64            `json:"gets_all"`    // successful GETs of which nodes placed every byte
	Partly        int64            `json:"gets_partly"` // some
	None          int64            `json:"gets_none"`   // none
	PlacedBytes   int64            `json:"placed_bytes"`
	GatewayBytes  int64            `json:"gateway_bytes"`            // of the same GETs, written by the node that was asked
	Orders        int64            `json:"orders"`                   // that nodes completed for this one
	NotPlaced     map[string]int64 `json:"not_placed,omitempty"`     // orders that they did not, by reason
	ServedBytes   int64            `json:"served_bytes"`             // placed by this node for any
	Served        map[string]int64 `json:"served,omitempty"`         // orders of any, by ending
	ServedRefused map[string]int64 `json:"served_refused,omitempty"` // those that were not completed, by reason

	// NotPlacedBytes says by reason why this node sent bytes itself. Besides GatewayBytes, it covers
	// the GETs that did not qualify for direct placement.
	NotPlacedBytes map[string]int64 `json:"not_placed_bytes,omitempty"`
}

// Share is the part of the body bytes of GETs over RDMA that nodes placed themselves; 0 when there were none.
func (d *S3RDMADirect) Share() float64 {
	if d.PlacedBytes+d.GatewayBytes == 0 {
		return 0
	}
	return float64(d.PlacedBytes) / float64(d.PlacedBytes+d.GatewayBytes)
}

func (e emitter) s3RDMADirect(d *S3RDMADirect) {
	const gets = "Successful GETs over RDMA with this node as gateway, by how much of the body the storage nodes placed directly."
	e.counter("s3_rdma_direct_gets_total", gets, float64(d.All), "placed", "all")
	e.counter("s3_rdma_direct_gets_total", gets, float64(d.Partly), "placed", "some")
	e.counter("s3_rdma_direct_gets_total", gets, float64(d.None), "placed", "none")
	const bytes = "Body bytes of GETs over RDMA, by sender: the storage nodes (direct) or this node (gateway)."
	e.counter("s3_rdma_direct_bytes_total", bytes, float64(d.PlacedBytes), "path", "direct")
	e.counter("s3_rdma_direct_bytes_total", bytes, float64(d.GatewayBytes), "path", "gateway")
	e.counter("s3_rdma_direct_orders_total", "Direct transfers that storage nodes completed for this gateway.", float64(d.Orders))
	for _, r := range slices.Sorted(maps.Keys(d.NotPlaced)) {
		e.counter("s3_rdma_direct_not_placed_total", "Direct transfers that storage nodes did not complete, so this gateway sent the bytes itself.", float64(d.NotPlaced[r]), "reason", r)
	}
	for r, n := range d.NotPlacedBytes {
		e.counter("s3_rdma_direct_not_placed_bytes_total", "Body bytes of GETs over RDMA that this gateway sent itself, by reason.", float64(n), "reason", r)
	}
	e.counter("s3_rdma_direct_served_bytes_total", "Body bytes that this node placed directly for gateways.", float64(d.ServedBytes))
	for _, r := range slices.Sorted(maps.Keys(d.Served)) {
		e.counter("s3_rdma_direct_served_total", "Direct transfers that this node ran for gateways, by outcome.", float64(d.Served[r]), "ending", r)
	}
	for _, r := range slices.Sorted(maps.Keys(d.ServedRefused)) {
		e.counter("s3_rdma_direct_served_not_placed_total", "Direct transfers that this node did not complete, by reason.", float64(d.ServedRefused[r]), "reason", r)
	}
}

// writeS3RDMADirect prints a line for each node on which direct placement is on.
func (i *Info) writeS3RDMADirect(w io.Writer) {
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
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%d transfers\n", share, i.nodeName(n.Node), d.PlacedBytes, d.GatewayBytes, d.ServedBytes, not)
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
