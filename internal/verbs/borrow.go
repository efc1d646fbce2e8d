package verbs

import (
	"math"
	"runtime"
	"time"
	"unsafe"
)

// Borrow makes a Memory of the caller's bytes, which may be in the Go heap or in any mapping, at
// any alignment. Close releases them and unmaps nothing.
//
// The garbage collector cannot see an adapter's reference. If it reused registered bytes, a late
// RDMA write would corrupt another object. So they stay pinned until Close succeeds, even if the
// caller drops the Memory: a timer that never fires keeps the Pinner reachable.
func Borrow(bytes []byte) *Memory {
	first, pinner := unsafe.SliceData(bytes), new(runtime.Pinner)
	pinner.Pin(first) // does nothing outside the Go heap
	root := time.AfterFunc(math.MaxInt64, pinner.Unpin)
	return &Memory{base: uintptr(unsafe.Pointer(first)), bytes: bytes, unpin: func() {
		root.Stop()
		pinner.Unpin()
	}}
}
