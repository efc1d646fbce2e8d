package config

const (
	// placementBytesPer100G is what 100 Gb/s send in 5 ms. A placement holds its buffer for one drive
	// read and one RDMA write.
	placementBytesPer100G = 64 * mib
	minPlacementBytes     = 4 * mib
)

// PlacementBytes returns the memory from which a node serves direct placement, and how much of it
// is pinned in addition to the staging memory. With 0, the node places nothing.
//
// OBJ_S3_RDMA_DIRECT=on takes half of the staging memory. The default must shrink no other buffer,
// so it adds memory, and only what the memlock limit leaves after all others.
func (s *Settings) PlacementBytes() (size, additional int64) {
	switch s.S3RDMADirect {
	case "off":
		return 0, 0
	case "on":
		return s.S3RDMABufferBytes / 2, 0
	}
	size = s.S3RDMABufferBytes
	if s.machine != nil {
		p := newPlan(s)
		mbps, _ := linkRates(p.clientPorts)
		registrations := 2 * int64(max(len(p.clientPorts), 1)) // as in pinnedBytes
		size = min(size, placementBytesPer100G*max(mbps, assumedMbps)/100_000,
			(s.machine.MemlockBytes-p.pinnedBytes())/registrations)
	}
	size -= size % mib
	if size < minPlacementBytes {
		return 0, 0
	}
	return size, size
}
