// Package adapter has what those who use RDMA adapters do alike: devices as interfaces (shard/rc, shard/rdma), which of a port's
// addresses reach clients, and what becomes of a device that failed: when it is tried again, and who closes it (also shard/dc).
//
//	device.go   Device and what is made from it, over internal/verbs or a test's adapters
//	address.go  addresses of a port that may be used
//	route.go    the source GID for a destination; sourceroute.go: the route from one local address
//	left.go     Unclosed: devices that were given up, until they are closed
//	pace.go     Pace: pauses between tries to open a device
package adapter
