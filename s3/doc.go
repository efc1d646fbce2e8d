// Package s3 is the HTTP edge: it speaks the S3 protocol on the client port and calls the object engine through the
// small interfaces of config.go. It owns the S3 vocabulary; nothing below it knows HTTP, XML or S3's error codes.
//
// It must not import shard/rdma (s3/rdma, which reads tokens, is another thing), a transport or a drive. A Handler is safe for concurrent use; a request value belongs
// to the goroutine that serves it.
//
// Every operation is a row of one table (table.go): routing, metric labels, IAM actions and docs/s3-matrix.md come
// from it, and what is not built answers 501 with its name. A request passes, in this order: path and query,
// operation, signature (s3/auth), request slot, names, authorization, RDMA, parameters, headers, handler.
//
//	config.go handler.go server.go   what a Handler needs; the way of a request; settings for http.Server
//	table.go match.go admit.go       operations; choosing one; checking its parameters and headers
//	authorize.go conditionkeys.go    the actions that a request needs; the values of condition keys
//	changes.go                       each user's limits on changes of buckets
//	slots.go                         request slots and their queue; bodies whose sender is not verified yet
//	anonymous.go audit.go            requests without credentials; audit events
//	bucketpolicy.go acl.go owner.go  bucket policies and the public access block; disabled ACLs; bucket owners
//	versioning.go tagging.go         versioning and version IDs; tags
//	objectlock.go lockconfig.go      the lock of a version; of a bucket
//	encryption.go                    which key a write uses and a read needs
//	encryptionheaders.go bucketencryption.go   the headers of encryption; a bucket's default
//	lifecycle.go                     lifecycle rules and the headers that they cause
//	notification.go                  the rules that send events to targets
//	watch.go                         the stream of events for mc watch
//	local.go localpipe.go            replication's reads within the process; their responses
//	cors.go corsrules.go             CORS; its rules and their cache
//	post.go poststore.go             form uploads, which internal/form parses
//	batch.go batchauthorize.go       batched GET; the decisions on its entries
//	batchbudget.go batchsend.go      its memory; its response by HTTP or RDMA
//	sts.go stserror.go               the STS API
//	aclpublic.go absent.go           ACLs that the policy makes true; settings that are always off
//	minioadmin.go listmetadata.go    MinIO's admin paths; its listings with headers and tags
//	unsupported.go                   the headers and parameters that get 501
//	path.go                          bucket and key: the one parser for paths and copy sources
//	rdma.go, connect.go              bodies that travel over RDMA, judged by s3/rdma; connections for that
//	portprobe.go                     tests of a client's RDMA ports
//	rdmarefusal.go                   responses to RDMA requests that are denied, declined, meet overload or fail
//	body.go checksum.go              bodies: modes, digests, verdicts; x-amz-checksum-*
//	writeid.go                       writes that are safe to repeat; x-objstore-features
//	origin.go                        what the change log records of a request
//	etag.go                          ETags: MD5, or opaque
//	meta.go condition.go httprange.go  stored headers; If-*; Range and partNumber
//	response.go fail.go              writing with deadlines; errors as XML
//	download.go                      object data over HTTP, at the client's pace
//	hangup.go                        which errors only mean that the client has left or stalled
//	charge.go                        whom a request is charged to, and where its time went
//	xmlout.go xmlin.go               XML written by hand; XML bodies read
//	xmldecode.go xmlsource.go        the limits and errors of an XML body; its encodings
//	memory.go listmemory.go          the memory budget of bodies and answers; what listings take of it
//	bucket.go list.go get.go put.go delete.go copy.go upload.go uploads.go versions.go attributes.go   the operations
//	health.go                        /-/live, /-/ready, /-/cluster
package s3
