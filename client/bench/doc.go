// Package bench measures S3 over RDMA and over HTTP side by side: the same operations on the same memory through one
// client, in short slices that take turns, so that what else the machine does meets both alike. It says what really
// carried the bytes.
//
// One worker is one request after another with a buffer of its own, made once: memory is Concurrency times the largest
// size, and as much again for puts that are verified.
//
//	config.go   what to measure, and its limits
//	pattern.go  bodies that show where they come from
//	clients.go  the client, workers and their buffers
//	run.go      preparing, slices in turns, cleaning up
//	check.go    new objects that are read once
//	worker.go   one operation after another
//	report.go   what was measured
package bench
