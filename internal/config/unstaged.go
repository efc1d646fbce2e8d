package config

// memlockReserveBytes stays free under a memlock limit, for the queues of 1,024 RC connections.
const memlockReserveBytes = 128 * mib

// UnstagedBytes returns how much buffer memory the client ports register, so that bodies need no
// copy through staging memory. With RDMA between nodes it is the whole pool or 0. Otherwise it is 0,
// or at least half of the put and get buffers, because the cache alone could fill a smaller part.
//
// This only saves CPU time, so it comes last: it shrinks nothing, and pins no more than the rules
// of Derive leave after all other uses.
func (s *Settings) UnstagedBytes() int64 {
	if s.machine == nil {
		return 0
	}
	p := newPlan(s)
	if len(p.clientPorts) == 0 {
		return 0
	}
	_, placement := s.PlacementBytes()
	registrations := 2 * int64(len(p.clientPorts)) // as in pinnedBytes
	spare := s.machine.MemlockBytes - p.pinnedBytes() - registrations*placement - memlockReserveBytes
	// A failed device may keep its registrations while its successor needs new ones.
	pinnable := spare / 2 / registrations
	if s.RDMAInternode {
		if pinnable < s.RDMAPoolBytes {
			return 0
		}
		return s.RDMAPoolBytes
	}
	buffers := s.PutBufferBytes + s.GetBufferBytes
	size := min(roundUp(buffers, 2*mib), pinnable, p.pinnedShareBytes()-s.S3RDMABufferBytes-placement)
	size -= size % (2 * mib)
	if size < buffers/2 || p.totalBytes() > s.machine.budgetBytes() {
		return 0
	}
	return size
}
