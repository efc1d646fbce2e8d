package verbs

import (
	"errors"
	"fmt"
	"os"
	"testing"
)

// A node without an adapter looks for one at every request for its report.
func TestALoadWithoutAnAdapterKeepsNoMemory(t *testing.T) {
	if _, err := Load(); !errors.Is(err, ErrNoDevice) {
		t.Skipf("needs libibverbs and no device: %v", err)
	}
	mappedBytes := func() int {
		text, err := os.ReadFile("/proc/self/statm")
		var pages int
		if _, scanErr := fmt.Sscan(string(text), &pages); err != nil || scanErr != nil {
			t.Fatal(err, scanErr)
		}
		return pages * os.Getpagesize()
	}
	const loads = 2000 // enough that the address space of a few new threads does not matter
	before := mappedBytes()
	for range loads {
		if _, err := Load(); err == nil {
			t.Skip("a device has appeared")
		}
	}
	if grown := mappedBytes() - before; grown > loads*chunkSize/2 {
		t.Errorf("%d loads mapped %d MiB", loads, grown>>20)
	}
}
