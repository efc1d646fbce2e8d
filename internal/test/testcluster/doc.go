// Package testcluster starts objstore processes for tests, benchmarks and the demo.
//
// Most process tests wait for timers, so many clusters run at once. No two may share an address, a
// port or a folder, whether they belong to one test run or to several. A cluster therefore gets
// either a loopback subnet (Reserve) or, if its addresses are fixed, a network namespace
// (RunIsolated).
//
//	binary.go   the one static binary that all process tests run
//	process.go  a child process with a log file
//	command.go  a command that runs to its end
//	dev.go      Dev: a cluster run by `objstore dev`
//	node.go     Node: one `objstore server`, with its own address, binary and environment
//	cluster.go  Cluster: forms, awaits and stops Nodes
//	certificate.go  Certificate: for a Node that serves HTTPS
//	folders.go  WantUnchanged: proves that a refused command changed no file
//	network.go  Network: a private loopback subnet
//	isolate.go  RunIsolated: each test of a package in its own process and network namespace
//	isolateone.go  Isolate: the same for one test
//	lan.go      LAN: one network namespace for each node, with links that can be cut
//	nats.go     NATS: a broker that receives notifications
//	python.go   the interpreter for tests of the Python package
//	testing.go  Start, Manage and Soak, for tests; the other files return errors instead
//
// Different clusters may be used concurrently. One cluster is started and stopped by one goroutine.
package testcluster
