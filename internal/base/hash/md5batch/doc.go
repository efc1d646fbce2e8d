// Package md5batch computes the MD5s of concurrent streams together (multi-buffer hashing).
//
// MD5 is one chain of dependent instructions, so vector instructions cannot speed up one stream.
// They can hash eight streams, one in each lane, in about the time of one. That needs x86-64 with
// AVX2 or AVX-512. Other processors, streams without company, and writes for which a core is spare
// use crypto/md5.
//
// With AVX2, eight lanes take about 1.6 times as long as one stream (BenchmarkBatch). On AMD's
// Zen 5 they take twice as long, even with AVX-512. Sixteen lanes could save at most another eighth
// of MD5's cost, and are harder to fill.
//
// The library minio/md5-simd does the same job, but version 1.1.2 does not suit a long-running
// server. It never forgets a closed hasher, and scans all of them in each round. It copies every
// byte, and a stream cannot move between it and crypto/md5 when other streams start or end.
// After 20,000 hashers were closed, it took 4.7 s instead of 56 ms to hash 8 MiB. With 16 unsigned
// HTTP uploads of 8 MiB to one of four nodes on one machine, it reduced the servers' CPU time to
// 0.88 of that with crypto/md5, and this package reduced it to 0.80.
//
// A Batcher is safe for concurrent use; a Hash is not. Data is hashed in place, and goroutines run
// only while a write is in progress.
//
//	hash.go      Hash: one stream
//	batcher.go   Batcher: which writes run together, and when
//	activity.go  the count of active streams
//	batch.go     one step of up to eight writes
//	blocks_*     the vector kernels
package md5batch
