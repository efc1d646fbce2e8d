package metrics

import (
	"maps"
	"slices"

	"objstore/admin"
)

func (e emitter) s3RDMADirect(d *admin.S3RDMADirect) {
	const gets = "This gateway's successful GETs over RDMA, by how much the storage nodes placed directly."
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
