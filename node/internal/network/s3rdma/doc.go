// Package s3rdma turns a node's settings into the server for S3 over RDMA. Package rdmasetup does the same for shard
// transfers between nodes.
//
// Call Start and Close from one goroutine. Info and Stats may be called concurrently, also before Start.
//
// service.go and open.go open the adapters, class.go chooses traffic classes, addresses.go tracks the addresses of the
// cluster's nodes, direct.go serves direct placement, info.go reports status, and log.go logs events.
// buffers.go lets the adapters use the put and get buffers. witness.go tells a silent port from faulty clients.
package s3rdma
