// Package network groups a node's connections: httpserver and s3rdma to its clients, and
// transport, rdmasetup and addressbook to the other nodes. It has no code of its own.
//
// The bytes of a PUT pass through it twice:
//
//  1. httpserver/listener.go admits the connection, and httpserver/server.go passes the request to
//     package s3. If it has an RDMA token, the server that s3rdma has set up reads the body.
//  2. For each shard, transport/dialer.go chooses the local store, TCP, or the RDMA fabric that
//     rdmasetup has opened. Package addressbook knows where the other node listens.
package network
