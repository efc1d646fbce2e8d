// Package clientport holds what shard/dc and shard/rc share about the adapter ports that serve S3 clients. It must not
// import either of them. Set, Port, Router, Health and Gate are safe for concurrent use, a State is immutable,
// and one goroutine owns a Loopback.
//
// # Choosing a port
//
// The kernel's best route to a client names one port, which would leave the others idle. The kernel
// resolves a RoCE destination from the source GID's address and interface, so Router makes that
// lookup for each port, and all ports with a route share the traffic. A port without a route never
// stands in for one that gets no answer: on separate rails, the request would fail there too.
//
// # Ports that get no answer
//
// A port can carry nothing although its link is up, and a dead client looks the same. Health
// therefore remembers failures for each path, which is one pair of port and client, and uses them
// only to rank the ports. If all have failed, a client's requests try them in turn.
//
// A batch that got no answer is not repeated on another port. Its packets may only be delayed, and
// could land after a successful response.
//
// An avoided path must be tested without failing requests, because some clients do not retry. A
// WRITE of no bytes needs no valid key and touches no memory, so shard/dc sends it in the
// background. Only the client can open an RC connection, so shard/rc ends a working one between two
// transfers, puts the next on the avoided port, and tests it before any data moves.
//
// # What operators are told
//
// A path is reported only if its test fails too, and the client answers on another port both before
// and after that test. Dead hosts, killed processes and wrong DC keys thus cause no report, and
// neither does a node whose ports are all silent.
//
// A port is silent, which makes the status DEGRADED, only if such a client had answered on it
// before, and no client has answered on it since. Otherwise it is partly silent, which is a warning:
// a client that has never answered on the port may simply have no route to it.
//
// # Files
//
//	find.go      which ports to open
//	set.go       the ports of one transport: opening and closing
//	port.go      one port: its supervised device, its link and its self-test
//	state.go     a port's addresses, partition and class; the path to a client
//	router.go    which ports have a route to a client, and from which source GID
//	health.go    which paths from a port to a client get no answer; report.go: which of them are the path's fault
//	choice.go    which ports serve a client, given routes and health
//	attempt.go   one batch on a path: its admission after a failure, and what its result proves
//	gate.go      keeps a port out of service until it passes its self-test
//	loopback.go  the client's side of a self-test
package clientport
