// Package migrate copies buckets from another S3 store, with their settings and the whole history
// of every key.
//
// It keeps no local state. Each run compares the two stores and does what is missing, so resuming,
// retrying and catching up are the same operation. What it must remember is stored with the data:
// a stamp on each copy, and a record in each bucket's tags.
//
//	migrate.go     a run: the choice of buckets, and progress; outage.go ends it early
//	selection.go   which keys and versions it covers
//	bucket.go      the order of work in one bucket
//	record.go      what a bucket remembers of each source
//	identity.go    whether the source is the recorded one
//	slips.go       swapped stores, unrelated buckets of the same name, and a wrong admin port
//	versioning.go  versioning and object lock of the bucket
//	settings.go    its other settings; document.go compares and translates them
//	quota.go       MinIO's bucket quota
//	merge.go       the two listings, merged by key
//	hidden.go      keys that MinIO does not list, with patterns.go and inspect.go
//	plan.go        what to do with one key, as a pure function; key.go does it
//	remove.go      every removal of a version, and its proof
//	times.go       modification times; expiry.go, their effect on lifecycle rules
//	copy.go        one version, which package copier transfers
//	encryption.go  the encryption of buckets and copies
//	attributes.go  tags, retention and legal holds
//	report.go      the result
package migrate
