package admin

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
