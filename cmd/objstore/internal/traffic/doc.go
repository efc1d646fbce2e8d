// Package traffic keeps a few minutes of a node's traffic in memory, and merges those of all nodes for GET /v1/traffic.
// Exported methods are safe for concurrent use.
//
//	dialer.go   counts shard bytes per peer and transport
//	history.go  one node's samples, and the report made from them
//	codec.go    the report's encoding (docs/formats/internode.md)
//	merge.go    aligns and sums the reports
//	service.go  samples this node, and asks the others
package traffic
