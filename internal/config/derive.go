package config

import (
	"slices"
	"sort"
)

// scale multiplies the base sizes. It is a fixed-point number in which scaleOne is 1.
type scale int64

const (
	scaleOne scale = 16
	minScale       = scaleOne / 4 // the put buffers still hold a 16 MiB slab of the 8+4 profile
	maxScale       = scaleOne * 32
)

func (c scale) times(base int64) int64 { return base * int64(c) / int64(scaleOne) }

// largestScale returns the largest scale up to limit that fits, or minScale. What fits must also fit at smaller scales.
func largestScale(limit scale, fits func(scale) bool) scale {
	return minScale + scale(sort.Search(int(limit-minScale), func(i int) bool { return !fits(minScale + scale(i) + 1) }))
}

// Sizes at scale 1, and the resources that scale 1 stands for. The ratios are estimates, not tuned on RDMA hardware.
const (
	basePutBytes       = 192 * mib
	baseGetBytes       = 128 * mib
	baseShardBytes     = 96 * mib
	baseStagingBytes   = 64 * mib
	baseMetaCacheBytes = 64 * mib // per drive
	baseRequests       = 512
	baseInflightBytes  = 16 * mib // per 100 Gb/s

	coresPerScale = 2
	mbpsPerScale  = 12_500
	scalePerDrive = 4 // keeps the streamed uploads per drive well below a drive's limit of 2048 open writers
)

// Upper bounds that the table and the derivation share.
const (
	maxBufferBytes    = 64 * gib
	maxMetaCacheBytes = 256 * gib
	maxPoolBytes      = 256 * gib
	maxInflightBytes  = gib
)

// Background work has enough streams to keep the cores or the drives busy, whichever are fewer.
const (
	baseRepairBytes   = 48 * mib // also the least
	repairStreamBytes = 16 * mib // the most that one stream uses
	minRepairStreams  = 16
	maxRepairStreams  = 256
	streamsPerCore    = 2
	streamsPerDrive   = 8
)

// A replica that returns after its group's log has moved on needs a snapshot of all rows. Larger
// nodes write faster and have more rows, so they keep a longer log. It takes no memory.
const (
	baseLogEntries = 250_000
	minLogEntries  = 1_000_000
)

// Memory that has no setting.
const (
	driveBufferBytes  = 56 * mib // per drive, outside the Go heap
	heapBaseBytes     = 64 * mib
	heapDriveBytes    = 96 * mib  // memtables and indexes, with room for garbage
	heapRequestBytes  = 384 * kib // a request and its connections to the client and to peers
	queueBytes        = 16 * mib  // pinned queues, per port and use
	probeBytes        = 2 * mib   // of the RDMA transport
	poolOverheadBytes = baseRepairBytes + probeBytes

	basePinnedBytes     = basePutBytes + baseGetBytes + 2*baseShardBytes + poolOverheadBytes + baseStagingBytes
	minDerivedPoolBytes = (basePutBytes+baseGetBytes+2*baseShardBytes)*int64(minScale)/int64(scaleOne) + poolOverheadBytes
)

// Derive returns a copy of s in which every size that the operator did not set is derived from m. It is a pure function.
// If even the smallest sizes do not fit, it returns them, and Warnings says so.
//
// No fixed sizes suit both a 1 GiB container and a server with 400 Gb/s adapters, and the sizes
// depend on each other. So all are base sizes times one scale. It starts at what the scarcest of
// cores, drives and links can keep busy, because more buffers would gain nothing. It is then
// lowered until three rules hold:
//
//   - The total fits the machine's budget (totalBytes). This lowers all sizes.
//   - The derived pool and staging memory fit their share of the machine (pinnedShareBytes).
//   - What is pinned fits the memlock limit (pinnedBytes).
//
// The last two rules lower only pinned memory. Replication and notifications have no allowance of
// their own: they read within their users' shares, and keep their backlogs on the drives.
// docs/operations/plan.md has examples.
//
// Go's memory limit follows an explicit metadata cache or request limit. A higher request limit
// also allows more connections, and more memory for listings and XML bodies. In an explicit pool
// below 178 MiB, the buffers are smaller than objstore config shows.
func (s *Settings) Derive(m Machine) *Settings {
	out := *s
	m.MemoryBytes -= m.MemoryBytes % (2 * mib)                                                  // whole steps of the request limit keep the result monotonic
	m.AvailableBytes = max(m.AvailableBytes-m.AvailableBytes%(2*mib), min(m.AvailableBytes, 1)) // 0 would mean unknown
	out.machine = &m
	p := newPlan(&out)
	if s.auto.streams {
		streams := min(streamsPerCore*m.Cores, streamsPerDrive*m.Drives)
		out.RepairConcurrency = min(max(streams, minRepairStreams), maxRepairStreams)
	}
	if s.auto.lease {
		out.MetaLeaderLease = m.BareMetal
	}
	if s.auto.logEntries {
		out.MetaLogEntries = int(max(p.targetScale().times(baseLogEntries), minLogEntries))
	}

	budget := m.budgetBytes()
	inMemory := largestScale(p.targetScale(), func(c scale) bool {
		p.sizeHeap(c)
		p.sizeBuffers(c)
		p.sizePinned(c)
		return p.totalBytes() <= budget
	})
	p.sizeHeap(inMemory)

	inShare := largestScale(inMemory, func(c scale) bool {
		p.sizeBuffers(c)
		p.sizePinned(c)
		return p.overPinnedShareBytes() <= 0
	})
	pinnable := largestScale(inShare, func(c scale) bool {
		p.sizeBuffers(c)
		p.sizePinned(c)
		return p.pinnedBytes() <= m.MemlockBytes
	})
	p.sizeBuffers(pinnable)
	p.sizePinned(pinnable)
	out.memlockBound = pinnable < inShare

	switch {
	case !s.RDMAInternode: // the buffers are not pinned
		p.sizeBuffers(inMemory)
	case s.auto.pool:
		p.trimPool(budget)
	default:
		p.fillPool()
	}
	p.sizeMemoryLimit()
	if s.auto.getCache {
		out.GetCacheBytes = out.GetBufferBytes / 2
	}
	if s.auto.inflight {
		_, mbps := linkRates(p.rails)
		out.RDMAInflightBytes = min(max(baseInflightBytes*mbps/100_000/mib*mib, baseInflightBytes), maxInflightBytes)
	}
	return &out
}

// plan is a node's settings with the links that they use. Its size methods change only settings that are auto.
type plan struct {
	*Settings
	rails       []Link // between nodes
	clientPorts []Link // S3 over RDMA
}

func newPlan(s *Settings) plan {
	p := plan{Settings: s}
	if s.RDMAInternode {
		if p.rails = s.machine.selectLinks(s.RDMADevices); len(p.rails) == 0 {
			p.rails = []Link{{}} // a node that starts has at least one
		}
	}
	if s.S3RDMA != "off" {
		for _, link := range s.machine.selectLinks(s.S3RDMADevices) {
			if !link.InfiniBand || s.S3RDMAInfiniBand == "trusted" {
				p.clientPorts = append(p.clientPorts, link)
			}
		}
	}
	return p
}

// targetScale is what the scarcest of cores, drives and links can keep busy.
func (p plan) targetScale() scale {
	mbps, _ := linkRates(slices.Concat(p.rails, p.clientPorts))
	byLinks := max(scaleOne*scale(mbps)/mbpsPerScale, scaleOne)
	byCores := scaleOne * scale(p.machine.Cores) / coresPerScale
	byDrives := scaleOne * scale(p.machine.Drives) * scalePerDrive
	return max(min(byLinks, byCores, byDrives, maxScale), minScale)
}

// RepairBufferBytes returns the size of the node's buffer pool for repair.
func (s *Settings) RepairBufferBytes() int64 { return max(s.repairBytes, baseRepairBytes) }

func (p plan) sizeBuffers(c scale) {
	p.repairBytes = min(c.times(baseRepairBytes), int64(p.RepairConcurrency)*repairStreamBytes)
	if p.auto.put {
		p.PutBufferBytes = min(c.times(basePutBytes), maxBufferBytes)
	}
	if p.auto.get {
		p.GetBufferBytes = min(c.times(baseGetBytes), maxBufferBytes)
	}
	if p.auto.shard {
		p.ShardBufferBytes = min(c.times(baseShardBytes), maxBufferBytes)
	}
}

// sizePinned sizes the staging memory, and the pool for the current buffers.
func (p plan) sizePinned(c scale) {
	if p.auto.staging {
		p.S3RDMABufferBytes = c.times(baseStagingBytes)
	}
	if p.auto.pool {
		p.RDMAPoolBytes = min(roundUp(p.poolDemandBytes(), 2*mib), maxPoolBytes)
	}
}

// sizeHeap sizes what lives on the Go heap, within an explicit heap limit.
func (p plan) sizeHeap(limit scale) {
	apply := func(c scale) (fits bool) {
		if p.auto.metaCache {
			p.MetaCacheBytes = min(c.times(baseMetaCacheBytes)*int64(max(p.machine.Drives, 1)), maxMetaCacheBytes)
		}
		if p.auto.requests {
			p.MaxRequests = int(max(c.times(baseRequests), min(p.machine.usableBytes(), gib)*baseRequests/gib))
		}
		return p.heapDemandBytes() <= p.explicitHeapLimit()
	}
	apply(largestScale(limit, apply))
}

func (p plan) sizeMemoryLimit() {
	if p.auto.memoryLimit {
		p.MemoryLimitBytes = p.heapDemandBytes() + p.waitingBytes()
		if p.goMemLimit != 0 {
			p.MemoryLimitBytes = 0
		}
	}
}

// MemoryLimitFor returns the heap limit of a node that has opened this many drives. A derived limit grows with each drive
// that was not on the command line.
func (s *Settings) MemoryLimitFor(drives int) int64 {
	if s.machine == nil || !s.auto.memoryLimit || s.MemoryLimitBytes == 0 {
		return s.MemoryLimitBytes
	}
	return s.MemoryLimitBytes + int64(max(drives-s.machine.Drives, 0))*(heapDriveBytes+baseMetaCacheBytes/4*3)
}

// trimPool cuts a derived pool that explicit buffers made too large. The node then shrinks the buffers in proportion.
func (p plan) trimPool(budget int64) {
	rails := int64(len(p.rails))
	overMemlock := max(p.pinnedBytes()-p.machine.MemlockBytes, 0)
	excess := max(p.totalBytes()-budget, p.overPinnedShareBytes(), roundUp(overMemlock, rails)/rails)
	p.RDMAPoolBytes = max(p.RDMAPoolBytes-roundUp(excess, 2*mib), min(p.RDMAPoolBytes, minDerivedPoolBytes))
}

// fillPool gives an explicit pool to the derived buffers: it is pinned whether they use it or not.
func (p plan) fillPool() {
	p.sizeBuffers(largestScale(scaleOne*scale(maxBufferBytes/baseShardBytes+1), func(c scale) bool {
		p.sizeBuffers(c)
		return p.poolDemandBytes() <= p.RDMAPoolBytes
	}))
}

func (p plan) explicitHeapLimit() int64 {
	switch {
	case p.goMemLimit != 0:
		return p.goMemLimit
	case !p.auto.memoryLimit && p.MemoryLimitBytes != 0:
		return p.MemoryLimitBytes
	}
	return Unlimited
}

// heapDemandBytes counts the metadata cache at twice the 3/8 of it that a node allocates, to leave room for garbage.
func (p plan) heapDemandBytes() int64 {
	return roundUp(heapBaseBytes+heapDriveBytes*int64(p.machine.Drives)+p.MetaCacheBytes/4*3+p.portBytes(), mib)
}

// waitingBytes is the engine's budget for slow uploads and parked batches: half of the put and get
// buffers, which take 5/8 of an RDMA pool. It is rarely full, so an explicit heap limit does not
// shrink anything for it.
func (p plan) waitingBytes() int64 {
	if p.RDMAInternode {
		return roundUp(p.RDMAPoolBytes*5/16, mib)
	}
	return roundUp((p.PutBufferBytes+p.GetBufferBytes)/2, mib)
}

// poolDemandBytes counts the shard buffers twice: received and offered shards have separate pools.
func (p plan) poolDemandBytes() int64 {
	return p.PutBufferBytes + p.GetBufferBytes + 2*p.ShardBufferBytes + p.RepairBufferBytes() + probeBytes
}

// totalBytes is the node's memory with every buffer in use.
func (p plan) totalBytes() int64 {
	total := min(p.heapDemandBytes()+p.waitingBytes(), p.explicitHeapLimit()) + driveBufferBytes*int64(p.machine.Drives)
	if len(p.clientPorts) > 0 {
		total += p.S3RDMABufferBytes
	}
	if p.RDMAInternode {
		return total + p.RDMAPoolBytes
	}
	return total + p.PutBufferBytes + p.GetBufferBytes + p.ShardBufferBytes + p.RepairBufferBytes()
}

// pinnedShareBytes is the share of the machine for the derived pool and staging memory. It is
// small because a node allocates both at start, the kernel cannot reclaim them, and other nodes may be starting on this host.
func (p plan) pinnedShareBytes() int64 {
	share := max(p.machine.MemoryBytes/16, basePinnedBytes)
	if p.machine.AvailableBytes > 0 {
		share = min(share, p.machine.AvailableBytes/4)
	}
	return share
}

// overPinnedShareBytes is by how much the derived pool and staging memory exceed their share.
func (p plan) overPinnedShareBytes() int64 {
	var derived int64
	if p.auto.pool && p.RDMAInternode {
		derived += p.RDMAPoolBytes
	}
	if p.auto.staging && len(p.clientPorts) > 0 {
		derived += p.S3RDMABufferBytes
	}
	return derived - p.pinnedShareBytes()
}

// pinnedBytes is what the kernel charges to RLIMIT_MEMLOCK. It charges each registration: the pool once per rail, and
// the staging memory twice per port, for DC and for RC.
func (p plan) pinnedBytes() int64 {
	return int64(len(p.rails))*(p.RDMAPoolBytes+queueBytes) + int64(len(p.clientPorts))*(2*p.S3RDMABufferBytes+queueBytes)
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }
