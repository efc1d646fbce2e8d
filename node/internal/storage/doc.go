// Package storage groups what a node keeps on its own drives. It has no code of its own.
//
// A drive comes into service like this:
//
//  1. folder/scan.go locks the data folder and reads its identity.
//  2. drives/manager.go gives the drive a goroutine, so that one that hangs delays no other.
//     drives/drive.go opens its shard store, and has replicas/hosts.go open its Raft host.
//  3. replicas/keeper.go creates the first replicas of new groups on it, and replicas/changer.go
//     those that the controller adds later.
//  4. If the drive fails, drives/follow.go reports that to group 0.
package storage
