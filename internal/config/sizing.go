package config

import (
	"fmt"

	"objstore/internal/base/parse"
)

// sizing records which settings are derived, and from what.
type sizing struct {
	auto struct { // true unless the operator gave a value
		put, get, getCache, shard, staging, pool, inflight, metaCache, requests, memoryLimit, streams, logEntries, lease bool
	}
	repairBytes  int64    // 0 before Derive
	goMemLimit   int64    // GOMEMLIMIT in bytes; 0 if it is not set
	machine      *Machine // nil before Derive
	memlockBound bool     // RLIMIT_MEMLOCK made pinned memory smaller
}

// derivable makes auto the default of e. Until Derive runs, the field holds e's own default.
func (z *sizing) derivable(auto *bool, e entry) entry {
	fixed := e
	e.def, e.bounds = "auto", "auto|"+e.bounds
	e.derived = *auto && z.machine != nil
	e.show = func() string {
		if *auto && z.machine == nil {
			return "auto"
		}
		return fixed.show()
	}
	e.set = func(v string) error {
		if *auto = parse.IsAuto(v); *auto {
			v = fixed.def
		}
		if err := fixed.set(v); err != nil {
			return fmt.Errorf("%w, or auto", err)
		}
		return nil
	}
	return e
}

// parseGoMemLimit reads a GOMEMLIMIT that the Go runtime has accepted: empty, a size or "off".
func parseGoMemLimit(v string) int64 {
	if v == "" {
		return 0
	}
	n, err := parse.Size(v)
	if err != nil {
		return Unlimited
	}
	return max(n, 1)
}

// Warnings lists the ways in which the sizes do not suit the machine given to Derive.
func (s *Settings) Warnings() []string {
	if s.machine == nil {
		return nil
	}
	var warnings []string
	p := newPlan(s)
	size := func(n int64) string { return FormatSize(roundUp(n, mib)) }
	if p.totalBytes() > s.machine.MemoryBytes {
		warnings = append(warnings, fmt.Sprintf("the node can use %s under load but has %s of memory; give it more memory or lower the sizes that you set",
			size(p.totalBytes()), size(s.machine.MemoryBytes)))
	}
	if s.memlockBound || p.pinnedBytes() > s.machine.MemlockBytes {
		warnings = append(warnings, fmt.Sprintf("RLIMIT_MEMLOCK of %s restricts the RDMA buffers; set LimitMEMLOCK=infinity in the systemd unit or run `ulimit -l unlimited`",
			FormatSize(s.machine.MemlockBytes)))
	}
	explicitBuffers := !s.auto.put || !s.auto.get || !s.auto.shard
	if s.RDMAInternode && explicitBuffers && p.poolDemandBytes() > s.RDMAPoolBytes {
		warnings = append(warnings, fmt.Sprintf("the buffers need %s and shrink to fit OBJ_RDMA_POOL_BYTES=%s; raise it or unset the buffer sizes",
			size(p.poolDemandBytes()), FormatSize(s.RDMAPoolBytes)))
	}
	return warnings
}
