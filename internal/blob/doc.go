// Package blob is the layer between objects and drives. A blob is the erasure-coded body of one
// object or part. The object engine and repair both reach its shards through this layer, so the
// rules that keep data readable exist once.
//
// This package has what reading (blob/read) and writing (blob/write) share. The layer knows no
// keys, versions or ciphers, and proposes nothing to a metadata group. It emits events and never
// logs. Its types are safe for concurrent use unless they say otherwise.
//
//	drives.go   the drives of a blob's shards; holders.go: the same while a slot moves
//	health.go   what this process has seen of each drive
//	memory.go   admission to buffer memory
//	copy.go     writing one shard of an existing blob; digester.go: the digests of its shards
//	event.go    what an operator may want to count
package blob
