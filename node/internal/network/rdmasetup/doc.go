// Package rdmasetup turns a node's settings into the RDMA fabric that carries shards between nodes. Package s3rdma does the
// same for S3 clients.
//
// Open runs before the node writes anything. Package transport then calls NewPool, Configure and Attach. After that, all
// other methods may be called concurrently.
//
// rdma.go opens the devices, pools.go divides the registered memory, kept.go reads the saved pfc-check result, info.go
// reports status, address.go warns of addresses on several ports, and log.go logs events.
package rdmasetup
