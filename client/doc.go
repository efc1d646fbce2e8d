// Package client puts and gets S3 objects from and into host memory over RDMA: it registers memory with an adapter,
// sends a token for it with an S3 request that has no body, and the server reads or writes the memory: through a DC target
// where the adapter has that transport, otherwise over a reliable connection that the client made with the server before.
// Where there is no adapter, and where the server declines, the same call goes over HTTP; Result.RDMA says
// which way it went.
//
// A Client is safe for concurrent use; each byte of a Buffer belongs to one request at a time. A request that ended without an
// answer may still be running at the server, so the Buffer's tokens are revoked, or the connection is closed, before the call
// returns: what lands late lands nowhere. The same holds for a read whose response does not confirm that all writes have ended.
//
// With several endpoints, requests are spread over the nodes and repeated on another one after a failure. Transfers are also
// spread over the RDMA ports of the host, its rails, that have answered a probe. Download and Upload use all of them for
// one object.
//
//	config.go      Config and New
//	credentials.go fixed and refreshed credentials
//	webidentity.go credentials for an OIDC token
//	encryption.go  server-side encryption
//	endpoints.go   from endpoints and DNS to nodes
//	nodes.go       spreading requests over nodes
//	cluster.go     refusing endpoints of different clusters
//	route.go       the order of nodes for one operation
//	health.go      avoiding dead and hung nodes
//	failover.go    which requests are repeated on another node
//	writeid.go     making a Put or Delete safe to repeat
//	features.go    what a node supports, and its clock
//	rails.go       which requests are repeated on another rail
//	link.go        choosing a rail, and avoiding failed ones
//	adapter.go     the adapter: DC target, address, tokens
//	discovery.go   when ports are probed, and which may carry data
//	probe.go       one probe, over DC or RC
//	primary.go     the rail for buffers, tokens and reports
//	portstate.go   following a port's LID, GID and MTU
//	port.go        choosing the port and GID by route
//	class.go       traffic class and service level
//	dial.go        the source address of HTTP connections
//	transport.go   from DC to RC, and back
//	fallback.go    from RDMA to HTTP, and what a server lacks
//	retry.go       retrying 503 SlowDown
//	connection.go  a reliable connection: making it, its tokens
//	pool.go        those that a Client keeps, and requests over them
//	buffer.go      registered memory
//	hugepages.go   huge pages for the caller's new memory
//	lease.go       one memory key for each request
//	revoke.go      when a key is revoked
//	window.go      addresses that keep a revoked key invalid
//	ordering.go    when memory has relaxed ordering
//	request.go     signed requests, with and without a token
//	object.go      Put, Get and Head
//	batch.go       batched GET and existence checks
//	manifest.go    reading and checking a batch's response
//	upload.go      multipart uploads
//	split.go       one object over all rails
//	sharedkey.go   one memory key for the pieces of an object
//	custom.go      other S3 operations and headers
//	errors.go      classifying errors
//	checksum.go    CRC64NVME
package client
