package verbs

import (
	"math/bits"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Memory policies of linux/mempolicy.h. Both use other nodes when the named ones are full; MPOL_BIND would call the OOM killer.
const (
	mpolPreferred  = 1
	mpolInterleave = 3
)

const maxNodes = 64 // nodes that a mask of one word can name; machines have up to 16

// nodeMask is a set of NUMA nodes, one bit each.
type nodeMask uint64

// maskOf returns the set of one node. It is empty for an unknown node.
func maskOf(node int) nodeMask {
	if node < 0 || node >= maxNodes {
		return 0
	}
	return 1 << node
}

// MemoryNear configures size bytes for use by the given devices. The pages come from the devices' NUMA node, or are interleaved
// if the devices are on several nodes. This is a preference: NewMemory also succeeds if a node is full or mbind is forbidden.
func MemoryNear(size int, devices ...DeviceInfo) MemoryConfig {
	cfg := MemoryConfig{Size: size, NUMANode: -1}
	for _, d := range devices {
		cfg.near |= maskOf(d.NUMANode)
	}
	return cfg
}

// preferNodes asks the kernel to take the pages of b from a non-empty set of nodes. golang.org/x/sys has no mbind.
func preferNodes(b []byte, nodes nodeMask) error {
	policy := uintptr(mpolPreferred)
	if bits.OnesCount64(uint64(nodes)) > 1 {
		policy = mpolInterleave
	}
	// The kernel reads maxnode−1 bits.
	_, _, e := unix.Syscall6(unix.SYS_MBIND, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), policy,
		uintptr(unsafe.Pointer(&nodes)), maxNodes+1, 0)
	if e != 0 {
		return e
	}
	return nil
}
