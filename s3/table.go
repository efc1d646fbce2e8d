package s3

import (
	"net/http"

	"objstore/internal/edge/batchget"
	"objstore/s3/apierr"
)

// level says what an operation is about.
type level uint8

const (
	onService level = iota
	onBucket
	onObject

	numLevels
)

// operation is a row of the table. Rows of one level and method are tried in order and the first that matches wins, so
// the general ones stand last.
type operation struct {
	name   string
	method string
	level  level
	query  string // sub-resources that must be there, as name or name=value, separated by spaces
	header string // header that must be there
	params string // further query parameters it understands, separated by spaces
	action string // IAM action
	body   bool   // it takes a body
	ifs    bool   // it writes under If-Match and If-None-Match
	handle func(*request) error
	note   string // for the matrix
}

const (
	listParams     = "prefix delimiter max-keys encoding-type"
	aclNote        = "Accepts only an [ACL that changes nothing](#acls)."
	metadataNote   = "MinIO's `metadata=true` adds the headers and tags that the caller may read, in pages of up to 100 keys."
	fastNote       = "The ETag is the MD5. With `OBJ_S3_ETAG=fast` or the signed header `x-amz-objstore-etag: fast` it is usually opaque. With SSE-KMS or SSE-C it is always random."
	responseParams = "response-content-type response-content-language response-expires response-cache-control response-content-disposition response-content-encoding"
)

// operations is every S3 operation there is (https://docs.aws.amazon.com/AmazonS3/latest/API/API_Operations_Amazon_Simple_Storage_Service.html).
// Rows without a handler answer 501 with their name.
func operations() []operation {
	const get, head, put, post, del = http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodDelete
	return []operation{
		{name: "ListDirectoryBuckets", method: get, level: onService, query: "x-id=ListDirectoryBuckets", action: "s3express:ListAllMyDirectoryBuckets"},
		{name: "ListBuckets", method: get, level: onService, params: "max-buckets continuation-token prefix bucket-region", action: "s3:ListAllMyBuckets", handle: listBuckets},

		{name: "GetBucketLocation", method: get, level: onBucket, query: "location", action: "s3:GetBucketLocation", handle: getBucketLocation},
		{name: "GetBucketVersioning", method: get, level: onBucket, query: "versioning", action: "s3:GetBucketVersioning", handle: getBucketVersioning},
		{name: "GetBucketAcl", method: get, level: onBucket, query: "acl", action: "s3:GetBucketAcl", handle: getBucketACL, note: "Reports that the owner has FULL_CONTROL."},
		{name: "ListMultipartUploads", method: get, level: onBucket, query: "uploads", params: "prefix delimiter encoding-type key-marker upload-id-marker max-uploads", action: "s3:ListBucketMultipartUploads", handle: listMultipartUploads},
		{name: "ListObjectsV2", method: get, level: onBucket, query: "list-type", params: listParams + " start-after continuation-token fetch-owner", action: "s3:ListBucket", handle: listObjectsV2, note: metadataNote},
		{name: "ListObjectVersions", method: get, level: onBucket, query: "versions", params: listParams + " key-marker version-id-marker", action: "s3:ListBucketVersions", handle: listObjectVersions, note: metadataNote},
		{name: "GetBucketAbac", method: get, level: onBucket, query: "abac", action: "s3:GetBucketAbac", handle: abacOff.get, note: absentNote},
		{name: "GetBucketAccelerateConfiguration", method: get, level: onBucket, query: "accelerate", action: "s3:GetAccelerateConfiguration", handle: accelerationOff.get, note: absentNote},
		{name: "GetBucketAnalyticsConfiguration", method: get, level: onBucket, query: "analytics id", action: "s3:GetAnalyticsConfiguration", handle: getAbsent(apierr.NoSuchConfiguration), note: absentNote},
		{name: "ListBucketAnalyticsConfigurations", method: get, level: onBucket, query: "analytics", action: "s3:GetAnalyticsConfiguration", params: "continuation-token", handle: listAbsent("ListBucketAnalyticsConfigurationResult"), note: absentNote},
		{name: "GetBucketCors", method: get, level: onBucket, query: "cors", action: "s3:GetBucketCORS", handle: getBucketCORS},
		{name: "GetBucketDefaultStorageClass", method: get, level: onBucket, query: "default-storage-class", action: "s3:GetLifecycleConfiguration", handle: standardClass.get, note: "Always STANDARD."},
		{name: "GetBucketEncryption", method: get, level: onBucket, query: "encryption", action: "s3:GetEncryptionConfiguration", handle: getBucketEncryption},
		{name: "GetBucketIntelligentTieringConfiguration", method: get, level: onBucket, query: "intelligent-tiering id", action: "s3:GetIntelligentTieringConfiguration", handle: getAbsent(apierr.NoSuchConfiguration), note: absentNote},
		{name: "ListBucketIntelligentTieringConfigurations", method: get, level: onBucket, query: "intelligent-tiering", action: "s3:GetIntelligentTieringConfiguration", params: "continuation-token", handle: listAbsent("ListBucketIntelligentTieringConfigurationsOutput"), note: absentNote},
		{name: "GetBucketInventoryConfiguration", method: get, level: onBucket, query: "inventory id", action: "s3:GetInventoryConfiguration", handle: getAbsent(apierr.NoSuchConfiguration), note: absentNote},
		{name: "ListBucketInventoryConfigurations", method: get, level: onBucket, query: "inventory", action: "s3:GetInventoryConfiguration", params: "continuation-token", handle: listAbsent("ListInventoryConfigurationsResult"), note: absentNote},
		{name: "GetBucketLifecycleConfiguration", method: get, level: onBucket, query: "lifecycle", action: "s3:GetLifecycleConfiguration", handle: getBucketLifecycle},
		{name: "GetBucketLogging", method: get, level: onBucket, query: "logging", action: "s3:GetBucketLogging", handle: loggingOff.get, note: absentNote},
		{name: "GetBucketMetadataConfiguration", method: get, level: onBucket, query: "metadataConfiguration", action: "s3:GetBucketMetadataTableConfiguration", handle: getAbsent(apierr.MetadataConfigurationNotFound), note: absentNote},
		{name: "GetBucketMetadataTableConfiguration", method: get, level: onBucket, query: "metadataTable", action: "s3:GetBucketMetadataTableConfiguration", handle: getAbsent(apierr.MetadataConfigurationNotFound), note: absentNote},
		{name: "GetBucketMetricsConfiguration", method: get, level: onBucket, query: "metrics id", action: "s3:GetMetricsConfiguration", handle: getAbsent(apierr.NoSuchConfiguration), note: absentNote},
		{name: "ListBucketMetricsConfigurations", method: get, level: onBucket, query: "metrics", action: "s3:GetMetricsConfiguration", params: "continuation-token", handle: listAbsent("ListMetricsConfigurationsResult"), note: absentNote},
		{name: "GetBucketNotificationConfiguration", method: get, level: onBucket, query: "notification", action: "s3:GetBucketNotification", handle: getBucketNotification},
		{name: "ListenBucketNotification", method: get, level: onBucket, query: "events", params: "prefix suffix ping", action: "s3:ListenBucketNotification", handle: listenBucketNotification, note: "MinIO's extension for [`mc watch`](operations/notifications.md#watch-a-bucket)."},
		{name: "GetBucketOwnershipControls", method: get, level: onBucket, query: "ownershipControls", action: "s3:GetBucketOwnershipControls", handle: getOwnershipControls},
		{name: "GetBucketPolicy", method: get, level: onBucket, query: "policy", action: "s3:GetBucketPolicy", handle: getBucketPolicy},
		{name: "GetBucketPolicyStatus", method: get, level: onBucket, query: "policyStatus", action: "s3:GetBucketPolicyStatus", handle: getBucketPolicyStatus},
		{name: "GetBucketReplication", method: get, level: onBucket, query: "replication", action: "s3:GetReplicationConfiguration", handle: getBucketReplication},
		{name: "GetBucketRequestPayment", method: get, level: onBucket, query: "requestPayment", action: "s3:GetBucketRequestPayment", handle: requesterPaysOff.get, note: absentNote},
		{name: "GetBucketTagging", method: get, level: onBucket, query: "tagging", action: "s3:GetBucketTagging", handle: getBucketTagging},
		{name: "GetBucketWebsite", method: get, level: onBucket, query: "website", action: "s3:GetBucketWebsite", handle: getAbsent(apierr.NoSuchWebsiteConfiguration), note: absentNote},
		{name: "GetObjectLockConfiguration", method: get, level: onBucket, query: "object-lock", action: "s3:GetBucketObjectLockConfiguration", handle: getLockConfiguration},
		{name: "GetPublicAccessBlock", method: get, level: onBucket, query: "publicAccessBlock", action: "s3:GetBucketPublicAccessBlock", handle: getPublicAccessBlock},
		{name: "CreateSession", method: get, level: onBucket, query: "session", action: "s3express:CreateSession"},
		{name: "ListObjects", method: get, level: onBucket, params: listParams + " marker", action: "s3:ListBucket", handle: listObjectsV1},

		{name: "HeadBucket", method: head, level: onBucket, action: "s3:ListBucket", handle: headBucket},

		{name: "PutBucketAbac", method: put, level: onBucket, query: "abac", action: "s3:PutBucketAbac", body: true, handle: abacOff.put, note: offNote},
		{name: "PutBucketAccelerateConfiguration", method: put, level: onBucket, query: "accelerate", action: "s3:PutAccelerateConfiguration", body: true, handle: accelerationOff.put, note: offNote},
		{name: "PutBucketAcl", method: put, level: onBucket, query: "acl", action: "s3:PutBucketAcl", body: true, handle: putACL, note: aclNote},
		{name: "PutBucketAnalyticsConfiguration", method: put, level: onBucket, query: "analytics", action: "s3:PutAnalyticsConfiguration"},
		{name: "PutBucketCors", method: put, level: onBucket, query: "cors", action: "s3:PutBucketCORS", body: true, handle: putBucketCORS},
		{name: "PutBucketDefaultStorageClass", method: put, level: onBucket, query: "default-storage-class", action: "s3:PutLifecycleConfiguration", body: true, handle: standardClass.put, note: "Accepts only STANDARD."},
		{name: "PutBucketEncryption", method: put, level: onBucket, query: "encryption", action: "s3:PutEncryptionConfiguration", body: true, handle: putBucketEncryption},
		{name: "PutBucketIntelligentTieringConfiguration", method: put, level: onBucket, query: "intelligent-tiering", action: "s3:PutIntelligentTieringConfiguration"},
		{name: "PutBucketInventoryConfiguration", method: put, level: onBucket, query: "inventory", action: "s3:PutInventoryConfiguration"},
		{name: "PutBucketLifecycleConfiguration", method: put, level: onBucket, query: "lifecycle", action: "s3:PutLifecycleConfiguration", body: true, handle: putBucketLifecycle},
		{name: "PutBucketLogging", method: put, level: onBucket, query: "logging", action: "s3:PutBucketLogging", body: true, handle: loggingOff.put, note: offNote},
		{name: "UpdateBucketMetadataAnnotationTableConfiguration", method: put, level: onBucket, query: "metadataAnnotationTable", action: "s3:UpdateBucketMetadataAnnotationTableConfiguration"},
		{name: "UpdateBucketMetadataInventoryTableConfiguration", method: put, level: onBucket, query: "metadataInventoryTable", action: "s3:UpdateBucketMetadataInventoryTableConfiguration"},
		{name: "UpdateBucketMetadataJournalTableConfiguration", method: put, level: onBucket, query: "metadataJournalTable", action: "s3:UpdateBucketMetadataJournalTableConfiguration"},
		{name: "PutBucketMetricsConfiguration", method: put, level: onBucket, query: "metrics", action: "s3:PutMetricsConfiguration"},
		{name: "PutBucketNotificationConfiguration", method: put, level: onBucket, query: "notification", action: "s3:PutBucketNotification", body: true, handle: putBucketNotification, note: "Rules name registered webhook or NATS targets. EventBridge is not supported."},
		{name: "PutBucketOwnershipControls", method: put, level: onBucket, query: "ownershipControls", action: "s3:PutBucketOwnershipControls", body: true, handle: putOwnershipControls, note: "Accepts only BucketOwnerEnforced."},
		{name: "PutBucketPolicy", method: put, level: onBucket, query: "policy", action: "s3:PutBucketPolicy", body: true, handle: putBucketPolicy},
		{name: "PutBucketReplication", method: put, level: onBucket, query: "replication", action: "s3:PutReplicationConfiguration", body: true, handle: putBucketReplication, note: "One destination, with prefix filters; see [replication rules](operations/replication.md#rules)."},
		{name: "PutBucketRequestPayment", method: put, level: onBucket, query: "requestPayment", action: "s3:PutBucketRequestPayment", body: true, handle: requesterPaysOff.put, note: offNote},
		{name: "PutBucketTagging", method: put, level: onBucket, query: "tagging", action: "s3:PutBucketTagging", body: true, handle: putBucketTagging},
		{name: "PutBucketVersioning", method: put, level: onBucket, query: "versioning", action: "s3:PutBucketVersioning", body: true, handle: putBucketVersioning, note: "MFA delete is refused."},
		{name: "PutBucketWebsite", method: put, level: onBucket, query: "website", action: "s3:PutBucketWebsite"},
		{name: "PutObjectLockConfiguration", method: put, level: onBucket, query: "object-lock", action: "s3:PutBucketObjectLockConfiguration", body: true, handle: putLockConfiguration},
		{name: "PutPublicAccessBlock", method: put, level: onBucket, query: "publicAccessBlock", action: "s3:PutBucketPublicAccessBlock", body: true, handle: putPublicAccessBlock},
		{name: "CreateBucket", method: put, level: onBucket, action: "s3:CreateBucket", body: true, handle: createBucket},

		{name: "DeleteObjects", method: post, level: onBucket, query: "delete", action: "s3:DeleteObject", body: true, handle: deleteObjects},
		{name: opBatchGet, method: post, level: onBucket, query: batchget.Query, action: "s3:GetObject", body: true, handle: batchGetObjects, note: "An [objstore extension](formats/batch-get.md)."},
		{name: "CreateBucketMetadataConfiguration", method: post, level: onBucket, query: "metadataConfiguration", action: "s3:CreateBucketMetadataTableConfiguration"},
		{name: "CreateBucketMetadataTableConfiguration", method: post, level: onBucket, query: "metadataTable", action: "s3:CreateBucketMetadataTableConfiguration"},
		{name: "WriteGetObjectResponse", method: post, level: onBucket, header: "X-Amz-Request-Route", action: "s3-object-lambda:WriteGetObjectResponse"},
		{name: "PostObject", method: post, level: onBucket, action: "s3:PutObject", body: true, handle: postObject, note: "Upload from a browser form."},

		{name: "DeleteBucketAnalyticsConfiguration", method: del, level: onBucket, query: "analytics id", action: "s3:PutAnalyticsConfiguration", handle: deleteAbsent, note: absentNote},
		{name: "DeleteBucketCors", method: del, level: onBucket, query: "cors", action: "s3:PutBucketCORS", handle: deleteBucketCORS},
		{name: "DeleteBucketEncryption", method: del, level: onBucket, query: "encryption", action: "s3:PutEncryptionConfiguration", handle: deleteBucketEncryption},
		{name: "DeleteBucketIntelligentTieringConfiguration", method: del, level: onBucket, query: "intelligent-tiering id", action: "s3:PutIntelligentTieringConfiguration", handle: deleteAbsent, note: absentNote},
		{name: "DeleteBucketInventoryConfiguration", method: del, level: onBucket, query: "inventory id", action: "s3:PutInventoryConfiguration", handle: deleteAbsent, note: absentNote},
		{name: "DeleteBucketLifecycle", method: del, level: onBucket, query: "lifecycle", action: "s3:PutLifecycleConfiguration", handle: deleteBucketLifecycle},
		{name: "DeleteBucketMetadataConfiguration", method: del, level: onBucket, query: "metadataConfiguration", action: "s3:DeleteBucketMetadataTableConfiguration", handle: deleteAbsent, note: absentNote},
		{name: "DeleteBucketMetadataTableConfiguration", method: del, level: onBucket, query: "metadataTable", action: "s3:DeleteBucketMetadataTableConfiguration", handle: deleteAbsent, note: absentNote},
		{name: "DeleteBucketMetricsConfiguration", method: del, level: onBucket, query: "metrics id", action: "s3:PutMetricsConfiguration", handle: deleteAbsent, note: absentNote},
		{name: "DeleteBucketOwnershipControls", method: del, level: onBucket, query: "ownershipControls", action: "s3:PutBucketOwnershipControls", handle: deleteOwnershipControls, note: "ACLs stay disabled."},
		{name: "DeleteBucketPolicy", method: del, level: onBucket, query: "policy", action: "s3:DeleteBucketPolicy", handle: deleteBucketPolicy},
		{name: "DeleteBucketReplication", method: del, level: onBucket, query: "replication", action: "s3:PutReplicationConfiguration", handle: deleteBucketReplication},
		{name: "DeleteBucketTagging", method: del, level: onBucket, query: "tagging", action: "s3:PutBucketTagging", handle: deleteBucketTagging},
		{name: "DeleteBucketWebsite", method: del, level: onBucket, query: "website", action: "s3:DeleteBucketWebsite", handle: deleteAbsent, note: absentNote},
		{name: "DeletePublicAccessBlock", method: del, level: onBucket, query: "publicAccessBlock", action: "s3:PutBucketPublicAccessBlock", handle: deletePublicAccessBlock},
		{name: "DeleteBucket", method: del, level: onBucket, action: "s3:DeleteBucket", handle: deleteBucket},

		{name: "GetObjectAcl", method: get, level: onObject, query: "acl", params: "versionId", action: "s3:GetObjectAcl", handle: getObjectACL, note: "Reports that the owner has FULL_CONTROL."},
		{name: "GetObjectTagging", method: get, level: onObject, query: "tagging", params: "versionId", action: "s3:GetObjectTagging", handle: getObjectTagging},
		{name: "GetPart", method: get, level: onObject, query: "part", action: "s3:GetObject"},
		{name: "ListParts", method: get, level: onObject, query: "uploadId", params: "max-parts part-number-marker", action: "s3:ListMultipartUploadParts", handle: listParts},
		{name: "GetObjectAttributes", method: get, level: onObject, query: "attributes", params: "versionId", action: "s3:GetObjectAttributes", handle: getObjectAttributes, note: "Parts are numbered from 1 without gaps, as in GetObject."},
		{name: "GetObjectAnnotation", method: get, level: onObject, query: "annotation annotationName", action: "s3:GetObjectAnnotation"},
		{name: "ListObjectAnnotations", method: get, level: onObject, query: "annotation", action: "s3:ListObjectAnnotations"},
		{name: "GetObjectLegalHold", method: get, level: onObject, query: "legal-hold", params: "versionId", action: "s3:GetObjectLegalHold", handle: getLegalHold},
		{name: "GetObjectRetention", method: get, level: onObject, query: "retention", params: "versionId", action: "s3:GetObjectRetention", handle: getRetention},
		{name: "GetObjectTorrent", method: get, level: onObject, query: "torrent", action: "s3:GetObjectTorrent"},
		{name: "GetObject", method: get, level: onObject, params: "partNumber versionId " + responseParams, action: "s3:GetObject", handle: getObject},

		{name: "HeadObject", method: head, level: onObject, params: "partNumber versionId " + responseParams, action: "s3:GetObject", handle: headObject},

		{name: "UploadPartCopy", method: put, level: onObject, query: "uploadId", header: "X-Amz-Copy-Source", params: "partNumber", action: "s3:PutObject", handle: uploadPartCopy},
		{name: "UploadPart", method: put, level: onObject, query: "uploadId", params: "partNumber", action: "s3:PutObject", body: true, handle: uploadPart, note: fastNote},
		{name: "PutObjectAcl", method: put, level: onObject, query: "acl", params: "versionId", action: "s3:PutObjectAcl", body: true, handle: putACL, note: aclNote},
		{name: "PutObjectAnnotation", method: put, level: onObject, query: "annotation", action: "s3:PutObjectAnnotation"},
		{name: "UpdateObjectEncryption", method: put, level: onObject, query: "encryption", action: "s3:UpdateObjectEncryption"},
		{name: "PutObjectLegalHold", method: put, level: onObject, query: "legal-hold", params: "versionId", action: "s3:PutObjectLegalHold", body: true, handle: putLegalHold},
		{name: "PutObjectRetention", method: put, level: onObject, query: "retention", params: "versionId", action: "s3:PutObjectRetention", body: true, handle: putRetention},
		{name: "PutObjectTagging", method: put, level: onObject, query: "tagging", params: "versionId", action: "s3:PutObjectTagging", body: true, handle: putObjectTagging},
		{name: "RenameObject", method: put, level: onObject, query: "renameObject", action: "s3express:RenameObject"},
		{name: "CopyObject", method: put, level: onObject, header: "X-Amz-Copy-Source", action: "s3:PutObject", ifs: true, handle: copyObject, note: fastNote},
		{name: "PutObject", method: put, level: onObject, action: "s3:PutObject", body: true, ifs: true, handle: putObject, note: fastNote},

		{name: "CreateMultipartUpload", method: post, level: onObject, query: "uploads", action: "s3:PutObject", handle: createMultipartUpload},
		{name: "CompleteMultipartUpload", method: post, level: onObject, query: "uploadId", action: "s3:PutObject", body: true, ifs: true, handle: completeMultipartUpload},
		{name: "SelectObjectContent", method: post, level: onObject, query: "select", action: "s3:GetObject"},
		{name: "RestoreObject", method: post, level: onObject, query: "restore", action: "s3:RestoreObject"},

		{name: "AbortMultipartUpload", method: del, level: onObject, query: "uploadId", action: "s3:AbortMultipartUpload", handle: abortMultipartUpload},
		{name: "DeleteObjectAnnotation", method: del, level: onObject, query: "annotation", action: "s3:DeleteObjectAnnotation"},
		{name: "DeleteObjectTagging", method: del, level: onObject, query: "tagging", params: "versionId", action: "s3:DeleteObjectTagging", handle: deleteObjectTagging},
		{name: "DeleteObject", method: del, level: onObject, params: "versionId", action: "s3:DeleteObject", ifs: true, handle: deleteObject},
	}
}
