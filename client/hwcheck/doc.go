// Package hwcheck tests, between this host and a node, what the RDMA code assumes about adapters
// (docs/operations/rdma.md#8-verify-rdma-to-a-client), and that the node's shards travel by RDMA.
// objstore admin diagnose --rdma-check runs it.
//
// Ordinary transfers use package client. The client hides faults by retrying and falling back, so
// the rows that cause one make their own targets and requests.
//
// Invariant: every token and work request names this process's memory and queue pairs, and every
// object is in a bucket that the check has created.
//
//	run.go       Options, and the order of the rows
//	report.go    rows, verdicts and their text
//	bucket.go    the temporary bucket
//	node.go      signed requests that are sent once
//	port.go      this host's ports and registered memory
//	target.go    a DC target or RC connection that a node writes to
//	reach.go     which ports reach the node
//	transfer.go  PUTs and GETs with the Go client
//	ordering.go  small GETs that are compared at once
//	revoke.go    revoking a key during a GET
//	fault.go     stale keys, closed targets and unequal MTUs
//	firmware.go  the completion statuses that the emulated device assumes
//	shards.go    RDMA between that node and the others
//	host.go      registration times, sleep states and priority counters
package hwcheck
