// Package fabricwatch monitors the RDMA network from inside a node. watcher.go samples port counters for the metrics, and
// pfccheck.go answers the questions of objstore pfc-check.
//
// The caller runs Watcher.Run in a goroutine. All methods may be called concurrently.
package fabricwatch
