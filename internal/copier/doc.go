// Package copier copies object versions between two S3 stores, for objstore migrate and for
// replication. It uses only the S3 API, and keeps no state but a stamp on each copy.
//
// A Store and a Bucket may be used concurrently. A Transfer belongs to one key.
//
// To replicate one key, survey.go reads its versions in both stores, plan.go pairs them by their
// stamps, and sync.go has copy.go send each one that the destination lacks.
//
//	store.go       requests to either store; transport.go bounds them; element.go is their XML
//	listing.go     listings, grouped by key
//	stamp.go       how a copy names its original; inspect.go reads that
//	copy.go        one version's bytes; multipart.go for those in parts
//	checksum.go    what a copy is checked against
//	encryption.go  the encryption of copies
//	attributes.go  tags, retention and legal holds
//	times.go       modification times
//
// Migrate makes two histories equal, and has its own plan. Replication only adds to one:
//
//	replicator.go      the API, the buckets' settings, and the classes of errors
//	bounds.go          limits on the destination's responses
//	probe.go           whether a store and a bucket can be a destination
//	survey.go          which versions of a key to read
//	plan.go            what to do with the key, without I/O; sync.go does it
//	syncattributes.go  which store's tags and locks win
//	minio.go           where MinIO differs from S3
package copier
