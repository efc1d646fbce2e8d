// Package minioiam imports the archive of mc admin cluster iam export, and translates MinIO's
// policies. MinIO and objstore share a policy language but read it differently, so a copied policy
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
//	inventory.go  what the cluster has, and which of it an earlier import made
//	keylist.go    which keys an earlier import made
//	identity.go   whether the archive is from the same MinIO as the last
//	plan.go       the policies and groups that it should have; planusers.go, the users and keys
//	apply.go      the changes, in an order that is safe to interrupt
//	import.go     the entry point and the report
package minioiam
