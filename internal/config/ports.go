package config

// The request limit follows the cores, but the number of clients does not: thousands of data
// loaders each keep a connection, and the part list of a large object. So the limits on those grow
// with the memory that a machine has to spare. An explicit heap limit leaves none.
const (
	spareAboveBytes = 4 * gib
	spareShare      = 16 // connections get one such part of the rest, and so does the request budget
	maxSpareBytes   = 4 * gib

	connectionBytes       = 96 * kib // with TLS, a head, and room for garbage
	connectionsPerRequest = 4

	// Slow clients do not need cores either. From 2.5 GiB on, a machine has this many more
	// connections, so that even one anonymous host can keep 2,000 downloads open.
	extraConnections = 2048
	extraShare       = 8 // of the memory above 1 GiB

	heapBudgetBytes    = 128 * kib    // per request
	heapBudgetParts    = 6            // an explicit heap limit is at least this many request budgets
	consoleBudgetBytes = 96 * kib     // per request
	adminBudgetBytes   = 2 * 32 * mib // package admin has a budget for root, and one for users
)

func (s *Settings) spareBytes() int64 {
	if s.machine == nil || (plan{Settings: s}).explicitHeapLimit() != Unlimited {
		return 0
	}
	return min(max(s.machine.usableBytes()-spareAboveBytes, 0)/spareShare, maxSpareBytes)
}

// extraConnectionBytes is the memory for connections beyond those of the requests.
func (s *Settings) extraConnectionBytes() int64 {
	if s.machine == nil {
		return 0
	}
	memory := min(s.machine.usableBytes(), plan{Settings: s}.explicitHeapLimit())
	return min(max(memory-gib, 0)/extraShare, extraConnections*connectionBytes) + s.spareBytes()
}

// MaxS3Connections is how many client connections the S3 port has memory for.
func (s *Settings) MaxS3Connections() int {
	return connectionsPerRequest*max(s.MaxRequests, baseRequests) + int(s.extraConnectionBytes()/connectionBytes)
}

// RequestBudgetBytes is the heap that S3 requests share for large bodies and answers, other than
// object data. It leaves most of an explicit heap limit to the other budgets.
func (s *Settings) RequestBudgetBytes() int64 {
	bytes := heapBudgetBytes * int64(s.MaxRequests)
	if s.machine != nil {
		bytes = min(bytes, plan{Settings: s}.explicitHeapLimit()/heapBudgetParts)
	}
	return max(bytes, heapBudgetBytes*minScale.times(baseRequests)) + s.spareBytes()
}

// ConsoleBudgetBytes is the heap that the console's pages and transfers share.
func (s *Settings) ConsoleBudgetBytes() int64 {
	if s.Console == "off" {
		return 0
	}
	return consoleBudgetBytes * int64(max(s.MaxRequests, baseRequests))
}

// portBytes is the heap for the clients of both ports. The admin port's budgets are rarely full,
// and would halve the buffers of a 1 GiB machine. There, they borrow from the kernel's quarter.
func (p plan) portBytes() int64 {
	s3 := heapRequestBytes*int64(p.MaxRequests) + p.RequestBudgetBytes() + p.extraConnectionBytes()
	return s3 + min(adminBudgetBytes+p.ConsoleBudgetBytes(), max(p.machine.usableBytes()-gib, 0)/4)
}
