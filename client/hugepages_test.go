package client

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/verbs"
)

// untouchedMemory maps n bytes that begin at the boundary of a huge page.
func untouchedMemory(t *testing.T, n int) []byte {
	mapping, err := unix.Mmap(-1, 0, n+verbs.MemoryAlign, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Munmap(mapping)) })
	return mapping[-reflect.ValueOf(mapping).Pointer()%verbs.MemoryAlign:][:n]
}

// advisedBytes returns the size of the mappings within memory that the kernel has marked for huge pages.
func advisedBytes(t *testing.T, memory []byte) (total int) {
	smaps, err := os.ReadFile("/proc/self/smaps")
	must(t, err)
	first := reflect.ValueOf(memory).Pointer()
	overlap := 0
	for line := range strings.Lines(string(smaps)) {
		var start, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err == nil {
			overlap = max(int(min(end, first+uintptr(len(memory))))-int(max(start, first)), 0)
		} else if strings.HasPrefix(line, "VmFlags:") && strings.Contains(line, " hg") {
			total += overlap
		}
	}
	return total
}

func TestOnlyLargeNewMemoryThatGetsPinnedIsAdvisedToUseHugePages(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("this kernel has no transparent huge pages")
	}
	const size = 8 << 20
	for name, tc := range map[string]struct {
		margin                      int // bytes at each end that are not registered
		touched, readOnly, httpOnly bool
		earlierRanges               int64
		want                        int
	}{
		"new":              {want: size},
		"unaligned":        {margin: 1, want: size - 2*verbs.MemoryAlign},
		"small":            {margin: (size-minAdvisedBytes)/2 + 1},
		"in use":           {touched: true},
		"read-only":        {readOnly: true},
		"without RDMA":     {httpOnly: true},
		"the last allowed": {earlierRanges: maxAdvisedRanges - 1, want: size},
		"one too many":     {earlierRanges: maxAdvisedRanges},
	} {
		t.Run(name, func(t *testing.T) {
			c, memory := clientOf(t, Config{HTTPOnly: tc.httpOnly}, succeed), untouchedMemory(t, size)
			c.hugePages.ranges.Store(tc.earlierRanges)
			if tc.touched {
				clear(memory)
			}
			register := c.Register
			if tc.readOnly {
				register = c.RegisterReadOnly
			}
			b, err := register(memory[tc.margin : size-tc.margin])
			must(t, err)
			must(t, b.Close())
			if got := advisedBytes(t, memory); got != tc.want {
				t.Errorf("%d bytes are advised, want %d", got, tc.want)
			}
		})
	}
}
