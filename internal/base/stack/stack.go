// Package stack grows the stack of a short-lived goroutine in one step.
//
// Go doubles a stack when it is full, and adjusts every frame on it. For a goroutine that makes one
// metadata query, that happens twice, dozens of frames deep, and costs about as much as the query.
package stack

// Grow makes the caller's stack 32 KiB, which a query needs. Call it first in a new goroutine.
func Grow() { touch(0) }

//go:noinline
func touch(i int) byte {
	var frame [18 << 10]byte
	return frame[i]
}
