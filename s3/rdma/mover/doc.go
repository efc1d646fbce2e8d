// Package mover serves the requests that s3/rdma accepts: it judges whether the memory in a token is the requester's
// own, keeps access keys away that name memory they may not touch, and moves bodies through shard/dc, or over connections
// (s3/rdma/rc), which it lets clients make. It is the one implementation of rdma.Server. It knows no HTTP
// and no objects. Safe for concurrent use; one transfer belongs to one goroutine.
//
//	address.go   whose memory a token may name
//	penalty.go   back-off for clients that cause remote access errors
//	server.go    Server: accepting a request
//	connect.go   connections: making them, and tokens that name them
//	probe.go     testing a client's port
//	transfer.go  one transfer, and what its failure means
//	dma.go       the same without staging
//	direct.go    a GET whose body the nodes that hold it place themselves (shard/dc/direct)
//	placer.go    what the engine asks of such a GET
package mover
