// Package object is the engine a gateway runs: put, get, list, multipart, copy. It owns keys, versions and encryption,
// and knows no HTTP. Metadata goes through metadata/router, and bodies through blob, which codes them into shards
// with bounded memory.
//
// It must not import net/http, s3 or a transport. All methods of Engine are safe for concurrent use.
//
//	api.go        requests and results
//	engine.go     Config, Deps, New, Close; blob.go: the blob layer and its memory
//	bucket.go     buckets, through the node's view of group 0
//	settings.go   a bucket's settings and usage; quota.go: the quota check before a large body is read
//	put.go        Put, the commit of a blob; writeid.go: writes that a client repeats
//	versions.go   opening, deleting, listing and updating versions
//	changelog.go  a bucket's change log and subscribers; the origin of a write
//	watch*.go     clients that follow a change log, and the one reader that they share
//	get.go        OpenParts; readlease.go: what keeps its blobs readable
//	send.go       ranges on their way to a client; parts.go: their blobs
//	openbatch.go  OpenBatch; batchlookup.go: its lookups
//	encrypt.go    slabs of ciphertext; decrypt.go: plaintext from windows; opaque.go: encrypted checksums
//	objectkey.go  the key of a version or upload; unlock.go: versions that were opened without it
//	bucketkeys.go keys from the KMS; defaultencryption.go: which mode a write gets; expiring.go: their caches
//	announce.go   landings of late shards and reports of bad ones; batch.go: their batches
//	multipart.go, uploadid.go, copy.go, list.go
package object
