// Package replicator is the consumer of the change log that keeps a bucket's copy at an S3 target.
// It decides which keys to look at, and records which are still owed. Package delivery schedules
// that work, and package copier does it.
//
// A Service is safe for concurrent use. All else belongs to the goroutine of one subscriber.
//
//	service.go      opens consumers; probe.go tests a rule before it is stored
//	destination.go  the connections and the byte rate of a target
//	consumer.go     one bucket's replication, and the jobs that it adds to the log's changes
//	attempt.go      the copy of one key, and what follows from its result
//	request.go      what the version rows add to the request for that copy
//	order.go        what later deletes and overwrites wait for
//	removals.go     the deletions by ID and the changed locks that only the log knows
//	walk.go         the pass over existing keys; sweep.go adds those that only the destination has
//	identity.go     how a replaced destination is noticed
//	retries.go      the passes over retry rows, and rechecks for late writes
//	progress.go     what the next commit records
package replicator
