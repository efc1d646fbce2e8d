package client

import (
	"sync/atomic"

	"golang.org/x/sys/unix"

	"objstore/internal/verbs"
)

const (
	// minAdvisedBytes contain two whole huge pages at any alignment.
	minAdvisedBytes = 3 * verbs.MemoryAlign
	// maxAdvisedRanges applies to the life of a Client. Each advice can split a mapping in three,
	// and by default a process may have only 65,530 mappings.
	maxAdvisedRanges = 8192
)

// hugePageAdvisor asks for huge pages for the caller's memory.
//
// Registering new memory takes a page fault for every 4 KiB, which costs several times as much as
// clearing huge pages. They waste nothing, because registration allocates the whole range anyway.
// Memory that is in use would gain nothing, and is left alone. So are the ends of the range, whose
// huge pages would cover other data.
//
// The advice lasts until the memory is unmapped, so in the Go heap it outlives the buffer and
// overrides GODEBUG=disablethp. To avoid that, a caller uses Alloc, or writes to the memory before
// registering it. Read-only memory gets no advice.
type hugePageAdvisor struct {
	ranges atomic.Int64
}

// advise is for writable memory that is about to be pinned.
func (a *hugePageAdvisor) advise(memory []byte) {
	if len(memory) < minAdvisedBytes {
		return
	}
	pages := verbs.UntouchedHugePages(memory)
	if len(pages) > 0 && a.ranges.Add(1) <= maxAdvisedRanges {
		_ = unix.Madvise(pages, unix.MADV_HUGEPAGE) // without it, small pages work too
	}
}
