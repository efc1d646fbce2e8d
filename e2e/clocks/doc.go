// Package clocks tests clusters whose nodes have wrong clocks.
//
// Linux has one wall clock for all processes. So the nodes run a binary in which the Go runtime's
// call of clock_gettime adds an offset (testdata). Every reading of the wall clock gets it, also in
// libraries, and the monotonic clock does not. The test of pauses stops that one and CLOCK_BOOTTIME
// instead. The real binary has no way to change its clock.
//
//	cluster_test.go    the binary, the nodes and their clocks
//	join_test.go       a member with a wrong clock admits nodes
//	load_test.go       clocks that differ or step fail no request
//	mixed_test.go      this version and the last release read each other's clocks
//	pause_test.go      a leader whose clock stops during a pause returns nothing stale
//	retention_test.go  a minority of wrong clocks ends no retention
package clocks
