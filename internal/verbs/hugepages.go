package verbs

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Pages describes the pages that the region has now. Unlike Backing it asks the kernel, which may have found only some
// transparent huge pages, or none. huge reports that there are any. It walks the process's page tables: call it once.
func (m *Memory) Pages() (description string, huge bool) {
	if m.backing != BackingTransparent {
		return m.backing.String(), m.backing == BackingHugeTLB
	}
	smaps, _ := os.ReadFile("/proc/self/smaps") // without it the share is unknown
	percent, known := hugePercent(string(smaps), uint64(m.base))
	switch {
	case !known:
		return "pages of unknown size", false
	case percent == 0:
		return BackingBase.String(), false
	case percent < 100:
		return fmt.Sprintf("%d%% %s", percent, m.backing), true
	}
	return m.backing.String(), true
}

// hugePercent returns how much of the mapping that contains addr is in transparent huge pages, from the text of smaps.
func hugePercent(smaps string, addr uint64) (percent int, known bool) {
	var size uint64 // of that mapping, once its header has been read
	for line := range strings.Lines(smaps) {
		first, rest, _ := strings.Cut(line, " ")
		if from, to, header := strings.Cut(first, "-"); header {
			start, err1 := strconv.ParseUint(from, 16, 64)
			end, err2 := strconv.ParseUint(to, 16, 64)
			size = 0
			if err1 == nil && err2 == nil && start <= addr && addr < end {
				size = end - start
			}
		} else if size > 0 && first == "AnonHugePages:" {
			kib, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 40)
			return int(min(kib*1024*100/size, 100)), err == nil
		}
	}
	return 0, false
}

// UntouchedHugePages returns the whole huge pages within memory, or nil if it seems to be in use.
// Only the page in the middle is examined.
func UntouchedHugePages(memory []byte) []byte {
	address := uintptr(unsafe.Pointer(unsafe.SliceData(memory)))
	skip := int(-address % MemoryAlign)
	pages := (len(memory) - skip) / MemoryAlign
	if pages < 1 {
		return nil
	}
	middle := address + uintptr(skip+pages/2*MemoryAlign)
	var resident byte // only its lowest bit is defined
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, middle, 1, uintptr(unsafe.Pointer(&resident)))
	if errno != 0 || resident&1 != 0 {
		return nil
	}
	return memory[skip:][:pages*MemoryAlign]
}
