// Package transport connects a node to the other nodes: RPCs, shard transfers, and the buffer pools that those use.
//
// New needs neither Raft nor the cluster map, so the components that call other nodes can be given its client. They register
// their handlers with Handle, and Start then opens the port. All methods may be called concurrently, except Start with Close.
//
// transport.go assembles the servers and clients, dialer.go chooses between the local store, TCP and RDMA, connlimit.go
// limits connections, pools.go owns the buffers, speed.go measures throughput, and disown.go asks whether a blob is still
// being written. links.go reports which peers this node reaches, and ports.go checks their gossip and RDMA ports for it.
package transport
