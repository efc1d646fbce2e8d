// Package top keeps one node's busiest users, buckets and clients, and its slowest recent requests.
//
// Callers choose these names, so they cannot all be labels of metrics, and an access log costs too
// much to be always on. The lists here have a fixed size, however many names there are.
//
//	summary.go   the heavy hitters of one list
//	slow.go      what counts as slow, and which slow requests are kept
//	recorder.go  takes requests from all cores, and forgets the old ones
//	totals.go    counters of the busiest buckets, for Prometheus
//
// The package trusts the names that it is given: s3/charge.go decides whom a request is charged to.
// A Recorder is safe for concurrent use.
package top
