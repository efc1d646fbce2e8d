// Package outlier finds the drives and nodes that are far slower than their peers.
//
// A drive that takes a second for every write fails nothing, so no timeout finds it, yet it delays
// every request that uses it. No fixed limit tells it from a busy cluster; only its peers do. Each
// node therefore measures its drives and a few links, and reports to the leader of group 0. The reply
// lists the parts that are set aside.
//
// Invariants: fewer than half of the drives are set aside, and the list is only a hint. It moves
// leaders, shortens waits and steers rebuilds, but changes no quorum and is never stored.
//
// A Monitor is safe for concurrent use.
//
//	rule.go     the comparison, as a pure function
//	window.go   recent samples, and their summaries
//	judge.go    the leader's list, from the reports of all nodes
//	monitor.go  the exchange with the leader; sample.go: the measurements
package outlier
