// Package client puts and gets S3 objects from and into host memory over RDMA: it registers memory with an adapter,
// sends a token for it with an S3 request that has no body, and the server reads or writes the memory: through a DC target
// where the adapter has that transport, otherwise over a reliable connection that the client made with the server before.
// Where there is no adapter, and where the server declines, the same call goes over HTTP; Result.RDMA says
// which way it went.
//
// A Client is safe for concurrent use; a Buffer belongs to one request at a time. A request that ended without an
// answer may still be running at the server, so the Buffer's tokens are revoked, or the connection is closed, before the call
// returns: what lands late lands nowhere.
//
//	config.go      Config and New
//	adapter.go     the adapter: DC target, address, tokens
//	port.go        choosing the port and GID by route
//	class.go       traffic class and service level
//	dial.go        the source address of HTTP connections
//	fallback.go    from DC to RC, and older servers
//	retry.go       retrying 503 SlowDown
//	connection.go  a reliable connection: making it, its tokens
//	pool.go        those that a Client keeps, and requests over them
//	buffer.go      registered memory
//	request.go     signed requests, with and without a token
//	object.go      Put and Get
//	upload.go      multipart uploads
//	errors.go      classifying errors
//	checksum.go    CRC64NVME
package client
