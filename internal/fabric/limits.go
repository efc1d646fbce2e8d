package fabric

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"
)

const (
	wantNofile  = 65536
	wantReadReq = 512 // bytes; adapters come with 512 and are faster with 4096
)

// limitChecks are layer 2.
func limitChecks() []Check {
	return []Check{
		{ID: "limit.memlock", Layer: L2, Reads: "/proc/PID/limits and CapEff", Rule: "PASS when unlimited or with CAP_IPC_LOCK; WARN when the smallest pool fits; FAIL when it does not",
			Why: "registered memory is locked, counted once for each rail; above the limit even making a completion queue fails",
			Fix: "LimitMEMLOCK=infinity in the service's unit (systemctl edit objstore), or ulimit -l unlimited; check the running server with --pid", host: checkMemlock},
		{ID: "limit.nofile", Layer: L2, Reads: "/proc/PID/limits", Rule: "PASS with at least 65536 descriptors; WARN below",
			Why: "every connection and completion channel is a descriptor",
			Fix: "LimitNOFILE=1048576 in the service's unit, or ulimit -n 65536", host: checkNofile},
		{ID: "memory.huge-pages", Layer: L2, Reads: "/sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages", Rule: "PASS when the pool fits in free huge pages; WARN otherwise",
			Why: "with pages of 4 KiB the adapter needs 512 times the translation entries, and a cache miss pauses the switch",
			Fix: "echo {pages} > /" + hugePagesDir + "/nr_hugepages   # before the node starts; at boot: hugepagesz=2M hugepages={pages}", host: checkHuge},
		{ID: "pcie.width", Layer: L2, Reads: "current_link_width and max_link_width", Rule: "PASS at full width; WARN below",
			Why: "a slot with too few lanes cannot keep up with incoming traffic, so the adapter pauses the switch",
			Fix: "put the adapter in a slot with all its lanes, reseat it, and look at: lspci -vv -s {pci} | grep LnkSta", port: inSlot(checkWidth)},
		{ID: "pcie.speed", Layer: L2, Reads: "current_link_speed and max_link_speed", Rule: "PASS at full speed; WARN below",
			Why: "a slow link to memory makes the adapter pause the switch",
			Fix: "set the slot's speed in the firmware setup, reseat the adapter, and look at: lspci -vv -s {pci} | grep LnkSta", port: inSlot(checkSpeed)},
		{ID: "pcie.read-request", Layer: L2, Reads: "configuration space, Device Control (root)", Rule: "PASS at 512 bytes or more; WARN below",
			Why: "small read requests starve the adapter of data to send",
			Fix: "setpci -s {pci} CAP_EXP+8.w=5000:7000   # 4096 bytes", port: inSlot(checkReadReq)},
		{ID: "pcie.relaxed-ordering", Layer: L2, Reads: "configuration space, Device Control (root)", Rule: "PASS when relaxed ordering is enabled; WARN otherwise",
			Why:  "the adapter must write to memory in strict order, which can halve its throughput on some processors",
			Fix:  "setpci -s {pci} CAP_EXP+8.w=0010:0010   # on the physical function; not if dmesg says that the kernel disabled Relaxed Ordering for this root port",
			port: inSlot(checkRelaxedOrdering)},
		{ID: "pcie.acs", Layer: L2, Reads: "configuration space of the bridges above (root)", Rule: "PASS without redirect; WARN with it",
			Why: "peer-to-peer transfers between a GPU and the adapter detour through the root complex; shards are not affected",
			Fix: "turn ACS off in the firmware setup, or after each boot: setpci -s BRIDGE ECAP_ACS+6.w=0000", port: inSlot(checkACS)},
		{ID: "pcie.errors", Layer: L2, Reads: "aer_dev_fatal and aer_dev_nonfatal", Rule: "PASS without uncorrectable errors; WARN otherwise",
			Why: "the slot loses transactions: transfers stall and the adapter pauses the switch",
			Fix: "reseat or replace adapter or riser; dmesg | grep AER", port: inSlot(checkAER)},
		{ID: "memory.numa", Layer: L2, Reads: "numa_node and /sys/devices/system/node", Rule: "PASS when known; WARN when a machine with several NUMA nodes does not report it",
			Why: "buffers cannot be placed near the adapter",
			Fix: "turn on ACPI SRAT / NUMA (not node interleaving) in the firmware setup", port: inSlot(checkNUMA)},
		{ID: "pcie.iommu", Layer: L2, Reads: "/sys/kernel/iommu_groups/N/type", Rule: "PASS without translation; WARN otherwise",
			Why: "every access of the adapter is translated, which costs speed and can make it pause the switch",
			Fix: "iommu=pt on the kernel's command line", port: inSlot(checkIOMMU)},
	}
}

func bytesText(n uint64) string {
	if n == unlimitedBytes {
		return "unlimited"
	}
	if n >= 1<<20 && n%(1<<20) == 0 {
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%d bytes", n)
}

// rails counts the ports that would each register the pool.
func (h *Host) rails(opt Options) int {
	n := 0
	for d, p := range h.ports() {
		if h.uses(opt, d, p) && !h.spare(opt, p) && (p.active() || len(h.named(opt)) > 0) {
			n++
		}
	}
	return max(n, 1)
}

// pool returns the bytes that each rail registers, and the fewest that a node can start with. A running node's pool comes
// first, then --pool, then the host's settings.
func (h *Host) pool(opt Options) (size, least uint64) {
	fixed := cmp.Or(opt.Pool, DefaultPool)
	if h.Node != nil && h.Node.PoolBytes > 0 {
		fixed = h.Node.PoolBytes
	} else if s := h.Settings; opt.Pool == 0 && s != nil && s.PoolBytes > 0 {
		return uint64(s.PoolBytes), uint64(max(s.MinPoolBytes, 0))
	}
	size = uint64(max(fixed, 0))
	return size, size
}

func checkMemlock(s *subject) answer {
	l, rails := s.host.Limits, s.host.rails(s.opt)
	pool, least := s.host.pool(s.opt)
	need := times(pool, uint64(rails))
	want := fmt.Sprintf("unlimited, or at least %s: a pool of %s for each of %d rails", bytesText(need), bytesText(pool), rails)
	if l.LockAny.OK() && l.LockAny.Value {
		return pass("CAP_IPC_LOCK: no limit (process " + l.Process + ")")
	}
	if !l.Memlock.OK() {
		return unread(l.Memlock, want)
	}
	read := bytesText(l.Memlock.Value) + " (process " + l.Process + ")"
	switch {
	case l.Memlock.Value == unlimitedBytes:
		return pass(read)
	case l.Memlock.Value < need && !l.LockAny.OK():
		return say(Unknown, read+"; cannot tell whether it applies: "+l.LockAny.Reason(), want)
	case l.Memlock.Value < times(least, uint64(rails)):
		return say(Fail, read, want)
	case l.Memlock.Value < need:
		return say(Warn, read+": a node would shrink its pool", want)
	}
	return say(Warn, read, want)
}

func checkNofile(s *subject) answer {
	const want = "at least 65536"
	n := s.host.Limits.Nofile
	if !n.OK() {
		return unread(n, want)
	}
	read := strconv.FormatUint(n.Value, 10)
	if n.Value == unlimitedBytes {
		read = "unlimited"
	}
	if n.Value < wantNofile {
		return say(Warn, read, want)
	}
	return pass(read)
}

// times is a product, or where that is too large, the largest number: it never wraps to something that fits.
func times(a, b uint64) uint64 {
	high, low := bits.Mul64(a, b)
	if high > 0 {
		return math.MaxUint64
	}
	return low
}

// hugePages is how many pages of 2 MiB hold the pool. All rails register the same memory.
func (s *subject) hugePages() uint64 {
	const page = 2 << 20
	pool, _ := s.host.pool(s.opt)
	pages := pool / page
	if pool%page > 0 {
		pages++
	}
	return pages
}

// hugePagesToReserve is the value of nr_hugepages that makes room for the pool beside the pages already in use.
func (s *subject) hugePagesToReserve() uint64 {
	total, free := max(s.host.Limits.HugeTotal.Value, 0), max(s.host.Limits.HugeFree.Value, 0)
	return max(uint64(total), plus(uint64(max(total-free, 0)), s.hugePages()))
}

func checkHuge(s *subject) answer {
	if n := s.host.Node; n != nil && n.PoolBytes > 0 {
		read := "the running node's pool of " + bytesText(uint64(n.PoolBytes)) + " has " + n.Pages
		if n.HugePages {
			return pass(read)
		}
		return say(Warn, read, "huge pages of 2 MiB, reserved before the node starts")
	}
	need := s.hugePages()
	want := fmt.Sprintf("%d free huge pages of 2 MiB", need)
	free := s.host.Limits.HugeFree
	if free.State == Absent {
		return say(Warn, "this kernel has no huge pages of 2 MiB", want)
	}
	if !free.OK() {
		return unread(free, want)
	}
	if free.Value < 0 || uint64(free.Value) < need {
		return say(Warn, fmt.Sprintf("%d free", free.Value), want)
	}
	return pass(fmt.Sprintf("%d free", free.Value))
}

func checkWidth(_ *subject, p *PCI) answer {
	return atMost(p.Width, p.MaxWidth, func(lanes int64) string { return fmt.Sprintf("x%d", lanes) }, "the adapter's full width")
}

func checkSpeed(_ *subject, p *PCI) answer {
	return atMost(p.Speed, p.MaxSpeed, func(speed string) string { return speed }, "the adapter's full speed")
}

func checkReadReq(_ *subject, p *PCI) answer {
	r := p.ReadReq
	const want = "at least 512 bytes"
	if !r.OK() {
		return unreadBut(r, want, "run as root, or: lspci -vv -s {pci} | grep MaxReadReq")
	}
	read := fmt.Sprintf("%d bytes", r.Value)
	if r.Value < wantReadReq {
		return say(Warn, read, want)
	}
	return pass(read)
}

func checkRelaxedOrdering(_ *subject, p *PCI) answer {
	const want = "enabled"
	switch {
	case !p.Relaxed.OK():
		return unreadBut(p.Relaxed, want, "run as root, or: lspci -vv -s {pci} | grep RlxdOrd")
	case !p.Relaxed.Value:
		return say(Warn, "disabled", want)
	}
	return pass(want)
}

func checkACS(_ *subject, p *PCI) answer {
	r := p.Redirect
	const want = "no redirect on the bridges above"
	if !r.OK() {
		return unreadBut(r, want, "run as root, or: lspci -vv | grep ACSCtl")
	}
	if len(r.Value) > 0 {
		a := say(Warn, "redirect on "+strings.Join(r.Value, ", "), want)
		a.fix = "turn ACS off in the firmware setup, or after each boot: setpci -s " + r.Value[0] + " ECAP_ACS+6.w=0000"
		return a
	}
	return pass("no redirect")
}

func checkAER(_ *subject, p *PCI) answer {
	r := p.AERErrors
	if r.State == Absent {
		return answer{}
	}
	const want = "no uncorrectable error since boot"
	if !r.OK() {
		return unread(r, want)
	}
	var words []string
	for name, n := range r.Value {
		words = append(words, fmt.Sprintf("%s %d", name, n))
	}
	slices.Sort(words)
	if len(words) > 0 {
		return say(Warn, strings.Join(words, ", "), want)
	}
	return pass("none")
}

func checkNUMA(s *subject, p *PCI) answer {
	node, nodes := p.NUMANode, s.host.Limits.NUMANodes
	if !node.OK() {
		return unread(node, "a NUMA node")
	}
	if node.Value < 0 && !nodes.OK() {
		return unread(nodes, "a NUMA node")
	}
	if node.Value < 0 && nodes.Value > 1 {
		return say(Warn, fmt.Sprintf("unknown on a machine with %d nodes", nodes.Value), "a NUMA node")
	}
	return pass(fmt.Sprintf("node %d", max(node.Value, 0)))
}

func checkIOMMU(_ *subject, p *PCI) answer {
	t := p.IOMMU
	const want = "none, or identity"
	switch {
	case t.State == Absent:
		return pass("no IOMMU")
	case !t.OK():
		return unread(t, want)
	case t.Value == "identity":
		return pass(t.Value)
	}
	return say(Warn, t.Value, want)
}
