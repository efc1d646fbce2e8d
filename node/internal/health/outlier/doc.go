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
// The leaders of a part that is set aside move to other voters, unless those are slow too or have
// less room. Reads prefer other shards. PUTs prefer other placement groups, and do not wait for it
// once they have a write quorum, unless OBJ_PUT_GRACE is above its default. Detection takes seconds
// and can miss a drive under load, so rebuilds also time their own reads (blob/lag.go).
//
// A drive's own node measures it, because a gateway's latencies include its own queues and say
// nothing about Raft logs. Packet loss delays only some calls, as a busy CPU does, so links also
// report the kernel's count of retransmissions. With one judge, all nodes agree on the minority,
// and no leader is passed back and forth. A node without a working replica of group 0 gets no list.
//
// A Monitor is safe for concurrent use.
//
//	rule.go     the comparison, as a pure function
//	window.go   recent samples, and their summaries
//	judge.go    the leader's list, from the reports of all nodes
//	monitor.go  the exchange with the leader; sample.go: the measurements
package outlier
