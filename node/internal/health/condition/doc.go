// Package condition decides what a cluster can serve and what it can do without.
//
// Status, probes, drains, replacements and recovery all ask such questions. With rules of their own
// they disagree: a probe passes while every write fails, or status advises a command that the node
// refuses. So they all ask a Cluster, which New derives from the map and the nodes' reports.
//
// Invariants: what no report confirms is neither healthy nor there to rebuild from; each problem is
// in one finding; and a finding names a command only if the check that its handler calls passes.
//
// Each question needs a different property of a Drive. Readable decides which objects are
// unreadable, and Writable whether writes have a quorum. Complete decides status, probes and
// drains. A replacement destroys a copy of the data, so it needs the strictest, Trusted. A node
// that any other node reaches is never called down, and cannot be replaced.
//
// The summary, the advice and the warnings of status are all derived from one list of findings.
// Requests that keep failing without a known cause are a finding too, so that an unforeseen fault
// does not count as healthy. SlowDown is only a notice, because any user can provoke it. So are
// the errors that oerr.ByClient marks. Load that makes a node miss its own deadlines is a fault.
//
// The package is pure: no clock, no I/O and no goroutine. A Cluster is immutable.
//
//	input.go     what is known: the map, the reports and the repair queues
//	cluster.go   the state of each drive, and what follows for placement groups and quorums
//	replace.go   the checks of the commands that give up a drive or a node, or lift a fence
//	stop.go      whether nodes may stop
//	layout.go    the checks of drains and removals
//	abandon.go   the ways forward when objects need what is to be given up
//	profiles.go  which older profiles count; underprotected.go has their findings
//	moves.go     which drives go out and which moves start; holds.go says why some cannot
//	info.go      admin.Info, and the protection verdict
//	health.go    the order of the findings, the status and the outages
//	nodes.go, links.go, slow.go, drives.go, replicas.go, rebuild.go, recovery.go, notices.go  the findings
//	preflight.go what will break later: files and settings; certificates.go has the expiries
//	backup.go    failed, overdue and crowded backups
//	dns.go       host names that do not resolve
//	clocks.go    nodes whose clocks are wrong
//	rdma.go      RDMA ports and links that fail
//	mtu.go       nodes whose RDMA MTUs differ
//	exhausted.go nodes that lack open files or memory for connections
//	space.go     usable space, and what full drives hold up
//	paths.go     where each drive is mounted now
//	backlogs.go  the state, advice and findings of replication and notifications
//	text.go      names and lists
package condition
