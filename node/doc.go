// Package node runs one storage node. It wires the components in its internal folder to the storage
// packages, and stops them in reverse order. Each component gets its dependencies through its
// constructor, and none imports this package.
//
// Run (node.go) starts a node in four steps, each built on the one before:
//
//  1. ports.go binds the ports (internal/network) and reads the key files. Nothing has been written
//     yet, so a mistyped address leaves the folders as they were.
//  2. storage.go locks the data folders. If they are empty, the node creates or joins a cluster
//     (internal/membership).
//  3. storage.go opens each drive with its shard store and its Raft host (internal/storage).
//  4. services.go builds the object engine and repair (engine.go), replication (replication.go) and
//     the admin API (internal/control, internal/health, internal/keys). guard.go waits until no
//     other process acts as this node. Only then are clients served. On data below format.Serving,
//     gate.go holds back clients and upkeep until the operator finalizes.
//
// Commands that work without a running node enter through init.go, recover.go (internal/recovery)
// and machine.go.
package node
