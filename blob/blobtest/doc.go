// Package blobtest is the one harness for tests of the blob layer and of the object engine.
//
// It runs a real engine over drives in memory and the real state machine of a metadata group. A
// test of the blob layer therefore sees what a client would see, with the memory shares of a real
// node. It can also call the layer directly. Because this package imports object, only external
// test packages can use it.
//
//	harness.go  Harness, its timeouts, and the check that a test leaves nothing behind
//	request.go  storing objects and reading them back
//	drive.go    finding and damaging shards; changing the cluster's map
//	client.go   HTTP clients; rdma.go: RDMA clients
//	cases.go    common sizes, profiles and modes of encryption; simulated time
package blobtest
