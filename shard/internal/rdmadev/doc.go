// Package rdmadev owns the life cycle of an RDMA device for shard/dc, shard/rc and shard/rdma: it
// opens the device, counts its users, watches it, gives it up when it fails, and opens it again.
//
// The problem: an adapter can fail at any time, while transfers have work posted on it. Firmware
// that has crashed, for example, reports a fatal event and then refuses to destroy queue pairs,
// which may still write to memory. The port should serve again soon, but that memory must not be
// reused. So each opening of the adapter is a Device of its own, and a failed Device can stay open
// beside its replacement.
//
// The invariants:
//
//  1. A Device that was given up gets no new user, and is closed only after its last user has left.
//  2. It is replaced only when each user has left, or has quarantined the memory that the adapter
//     may still access. At most adapter.MaxUnclosed failed Devices stay open beside a working one.
//  3. Memory is deregistered only after every queue that can access it has been destroyed.
//
// The package must not import the transports. Its types are safe for concurrent use, except where
// a method says otherwise.
//
//	device.go      Device: one opening, its users, and the order in which it is closed
//	supervisor.go  Supervisor: watching, giving up and reopening
package rdmadev
