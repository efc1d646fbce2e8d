// Package rdma judges the S3 requests that ask for their body to travel over RDMA: it reads their tokens, recognises
// the requests of protocols that are not spoken here, and decides whether such a request is malformed, declined or
// served. A request that asks for RDMA is never taken for one with an ordinary body: its HTTP body is empty, and a PUT
// would store an empty object.
//
// What drives a NIC stands behind Server (s3/rdma/mover); without one every well-formed request is declined with reason no_device. The
// package imports no transport, and knows of HTTP the headers only. All of it is safe for concurrent use.
//
// Order of the checks: signature, with the token among the signed headers (s3/auth, before this package is asked) →
// malformed (400, no reply header) → declined (501: off, foreign, no device, window) → requester's address (403, the
// Server's) → transfer.
//
//	token.go        the token of NVIDIA's cuObject and its variants; ours for connections (objrc1)
//	tokenheader.go  the three headers in which clients send a token
//	foreign.go      headers and tokens of other protocols
//	connect.go      bodies of the request for a connection and its answer; the verdict on it
//	path.go         traffic class, service level and GRH in the headers of that exchange
//	probe.go        the body of a port probe; the verdict on it
//	placement.go    the promise that makes direct placement safe, and its answer
//	gate.go         the verdict on a request
//	server.go       what a serving side implements
package rdma
