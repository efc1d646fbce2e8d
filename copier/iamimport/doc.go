// Package iamimport imports identities into a running cluster, from a backup of another cluster or
// from the archive of mc admin cluster iam export. Each source has a planner, and one applier brings
// the cluster to either plan.
//
//	inventory.go  what the cluster has, and which of it an earlier import made; also ledger.go
//	apply.go      the changes, in an order that is safe to interrupt; also rights.go and roles.go
//	backup.go     the import of a backup; backupfile.go reads it, and backupplan.go is its planner
//	buckets.go    the users that a bucket here would give more rights; bucketaccess.go compares those
//	import.go     the import of an archive, and the report
//
// MinIO and objstore share a policy language but read it differently, so a copied policy
// would give other rights. Where no exact translation exists, an Allow shrinks and a Deny grows,
// and a Note says so. e2e/migrate compares the result with the decisions of a real MinIO.
//
// For example, in MinIO s3:GetObject, s3:DeleteObject and s3:ListBucket also cover versions, the
// resource data/* also covers the bucket itself, and bucket policies apply only to anonymous callers.
//
//	export.go     the archive
//	translate.go  MinIO's statements as rules, with actions.go, resource.go and condition.go
//	intersect.go  the rights of a service account that has its own policy
//	render.go     rules as objstore's policy documents
//	archive.go    whether the archive is from the same MinIO as the last, and which keys have changed
//	unrelated.go  the users whose policies would cover an unrelated bucket here
//	plan.go       the policies and groups that the cluster should have; planusers.go, the users and keys
package iamimport
