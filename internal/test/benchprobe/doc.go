// Package benchprobe holds what the HTTP and RDMA benchmarks share. It observes servers through the
// kernel, so it treats every store and release alike. Its functions may be called concurrently.
//
//	process.go  the CPU time, peak memory and drive traffic of a process
//	cache.go    controls which caches serve a read
//	floor.go    the CPU time of reading and checking a file without a store
//	stats.go    medians and confidence intervals
package benchprobe
