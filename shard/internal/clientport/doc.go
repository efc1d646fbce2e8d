// Package clientport holds what shard/dc and shard/rc share about the adapter ports that serve S3 clients. It must not
// import either of them. Set, Port, Router, Health and Gate are safe for concurrent use, a State is immutable,
// and one goroutine owns a Loopback.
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
