// Package traffic keeps a few minutes of a node's traffic in memory, and merges those of all nodes for GET /v1/traffic.
// Exported methods are safe for concurrent use.
//
//	dialer.go    counts shard bytes per peer and transport
//	history.go   one node's samples, and the report made from them
//	codec.go     the report's encoding (docs/formats/internode.md)
//	merge.go     aligns and sums the reports
//	service.go   samples this node, and answers the others
//	gather.go    asks all nodes, once for all callers
//	top.go       merges the nodes' busiest callers and slowest requests (internal/edge/top)
//	topcodec.go  their encoding
//
// Each node takes a sample every 2 s. Samples are aligned by their age, so clocks need not agree. A
// node asks the others at most once a second, however many people watch, and leaves out one that is
// slow, down or too old. Percentiles come from the sum of the nodes' histograms.
//
// Client bytes count while a request runs, and include aws-chunked and form framing. Shard bytes
// include repairs and moves, but not speed tests. A shard that falls back midway counts partly for each
// transport, so a node's peers add up to its objstore_shard_bytes_total.
package traffic
