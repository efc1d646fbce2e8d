// Package apierr holds the errors of the S3 edge: every code a client can see with its status and text, and the one
// table that turns the engine's error kinds (internal/oerr) into codes.
//
// It is the leaf of the s3 folder: s3 and s3/auth both import it, it imports internal/oerr only. Everything in it is
// read-only after start and safe for concurrent use.
//
//	code.go   the codes
//	error.go  the error type and the table of kinds
package apierr

import "net/http"

// Code is an S3 error code. The names, statuses and texts are those of
// https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html where AWS has the code.
type Code uint8

// The codes.
const (
	InternalError Code = iota
	AccessDenied
	AuthorizationHeaderMalformed
	AuthorizationQueryParametersError
	BadDigest
	BucketAlreadyOwnedByYou
	BucketNotEmpty
	EntityTooLarge
	EntityTooSmall
	IllegalLocationConstraint
	IncompleteBody
	InvalidAccessKeyID
	InvalidArgument
	InvalidBucketName
	InvalidDigest
	InvalidPart
	InvalidPartNumber
	InvalidPartOrder
	InvalidRange
	InvalidRequest
	InvalidStorageClass
	InvalidToken
	InvalidURI
	KeyTooLong
	MalformedTrailer
	MalformedXML
	MaxMessageLengthExceeded
	MetadataTooLarge
	MethodNotAllowed
	MissingContentLength
	NoSuchBucket
	NoSuchKey
	NoSuchUpload
	NoSuchVersion
	NotImplemented
	NotModified
	PreconditionFailed
	RequestTimeTooSkewed
	RequestTimeout
	ServiceUnavailable
	SignatureDoesNotMatch
	SlowDown
	StorageFull
	ContentSHA256Mismatch
	ClientClosed
	AccessControlListNotSupported
	AccessForbidden
	BadRequest
	BucketAlreadyExists
	ExpiredToken
	InvalidBucketACLWithObjectOwnership
	InvalidBucketState
	InvalidPolicyDocument
	InvalidRetentionPeriod
	InvalidTag
	MalformedACL
	MalformedPOSTRequest
	MalformedPolicy
	MaxPostPreDataLengthExceeded
	NoSuchBucketPolicy
	NoSuchCORSConfiguration
	NoSuchLifecycleConfiguration
	NoSuchObjectLockConfiguration
	NoSuchPublicAccessBlockConfiguration
	NoSuchTagSet
	ObjectLockConfigurationNotFound
	QuotaExceeded
	TooManyBuckets
	EncryptionConfigurationNotFound
	MetadataConfigurationNotFound
	NoSuchConfiguration
	NoSuchWebsiteConfiguration
	OwnershipControlsNotFound
	ReplicationConfigurationNotFound
	KMSDisabled
	InvalidEncryptionAlgorithm
	WriteDeadlineExceeded
	InvalidWriteDeadline
	WriteIDMismatch

	numCodes
)

type info struct {
	name    string
	status  int
	message string
}

// StatusClientClosed is logged when the client went away before it was answered; it is never seen by anyone.
const StatusClientClosed = 499

var table = [numCodes]info{
	InternalError:                     {"InternalError", http.StatusInternalServerError, "We encountered an internal error. Please try again."},
	AccessDenied:                      {"AccessDenied", http.StatusForbidden, "Access Denied"},
	AuthorizationHeaderMalformed:      {"AuthorizationHeaderMalformed", http.StatusBadRequest, "The authorization header is malformed."},
	AuthorizationQueryParametersError: {"AuthorizationQueryParametersError", http.StatusBadRequest, "The authorization query parameters are malformed."},
	BadDigest:                         {"BadDigest", http.StatusBadRequest, "The Content-MD5 or checksum value that you specified did not match what the server received."},
	BucketAlreadyOwnedByYou:           {"BucketAlreadyOwnedByYou", http.StatusConflict, "Your previous request to create the named bucket succeeded and you already own it."},
	BucketNotEmpty:                    {"BucketNotEmpty", http.StatusConflict, "The bucket that you tried to delete is not empty."},
	EntityTooLarge:                    {"EntityTooLarge", http.StatusBadRequest, "Your proposed upload exceeds the maximum allowed object size."},
	EntityTooSmall:                    {"EntityTooSmall", http.StatusBadRequest, "Your proposed upload is smaller than the minimum allowed object size."},
	IllegalLocationConstraint:         {"IllegalLocationConstraintException", http.StatusBadRequest, "The specified location constraint is incompatible with the region this request was sent to."},
	IncompleteBody:                    {"IncompleteBody", http.StatusBadRequest, "You did not provide the number of bytes specified by the Content-Length HTTP header."},
	InvalidAccessKeyID:                {"InvalidAccessKeyId", http.StatusForbidden, "The access key ID that you provided does not exist in our records."},
	InvalidArgument:                   {"InvalidArgument", http.StatusBadRequest, "Invalid argument."},
	InvalidBucketName:                 {"InvalidBucketName", http.StatusBadRequest, "The specified bucket is not valid."},
	InvalidDigest:                     {"InvalidDigest", http.StatusBadRequest, "The Content-MD5 value that you specified is not valid."},
	InvalidPart:                       {"InvalidPart", http.StatusBadRequest, "One or more of the specified parts could not be found. The part might not have been uploaded, or the specified entity tag might not have matched the part's entity tag."},
	InvalidPartNumber:                 {"InvalidPartNumber", http.StatusRequestedRangeNotSatisfiable, "The requested partnumber is not satisfiable."},
	InvalidPartOrder:                  {"InvalidPartOrder", http.StatusBadRequest, "The list of parts was not in ascending order. The parts list must be specified in order by part number."},
	InvalidRange:                      {"InvalidRange", http.StatusRequestedRangeNotSatisfiable, "The requested range is not satisfiable."},
	InvalidRequest:                    {"InvalidRequest", http.StatusBadRequest, "Invalid request."},
	InvalidStorageClass:               {"InvalidStorageClass", http.StatusBadRequest, "The storage class that you specified is not valid."},
	InvalidToken:                      {"InvalidToken", http.StatusBadRequest, "The provided token is malformed or otherwise not valid."},
	InvalidURI:                        {"InvalidURI", http.StatusBadRequest, "The specified URI couldn't be parsed."},
	KeyTooLong:                        {"KeyTooLongError", http.StatusBadRequest, "Your key is too long."},
	MalformedTrailer:                  {"MalformedTrailerError", http.StatusBadRequest, "The request contained trailing data that was not well-formed or did not conform to our published schema."},
	MalformedXML:                      {"MalformedXML", http.StatusBadRequest, "The XML that you provided was not well formed or did not validate against our published schema."},
	MaxMessageLengthExceeded:          {"MaxMessageLengthExceeded", http.StatusBadRequest, "Your request was too large."},
	MetadataTooLarge:                  {"MetadataTooLarge", http.StatusBadRequest, "Your metadata headers exceed the maximum allowed metadata size."},
	MethodNotAllowed:                  {"MethodNotAllowed", http.StatusMethodNotAllowed, "The specified method is not allowed against this resource."},
	MissingContentLength:              {"MissingContentLength", http.StatusLengthRequired, "You must provide the Content-Length HTTP header."},
	NoSuchBucket:                      {"NoSuchBucket", http.StatusNotFound, "The specified bucket does not exist."},
	NoSuchKey:                         {"NoSuchKey", http.StatusNotFound, "The specified key does not exist."},
	NoSuchUpload:                      {"NoSuchUpload", http.StatusNotFound, "The specified multipart upload does not exist. The upload ID might not be valid, or the multipart upload might have been aborted or completed."},
	NoSuchVersion:                     {"NoSuchVersion", http.StatusNotFound, "The version ID specified in the request does not match an existing version."},
	NotImplemented:                    {"NotImplemented", http.StatusNotImplemented, "A header or query you provided implies functionality that is not implemented."},
	NotModified:                       {"NotModified", http.StatusNotModified, "Not Modified"},
	PreconditionFailed:                {"PreconditionFailed", http.StatusPreconditionFailed, "At least one of the pre-conditions that you specified did not hold."},
	RequestTimeTooSkewed:              {"RequestTimeTooSkewed", http.StatusForbidden, "The difference between the request time and the server's time is too large."},
	RequestTimeout:                    {"RequestTimeout", http.StatusBadRequest, "Your socket connection to the server was not read from or written to within the timeout period."},
	ServiceUnavailable:                {"ServiceUnavailable", http.StatusServiceUnavailable, "The service cannot answer this request now. Please try again."},
	SignatureDoesNotMatch:             {"SignatureDoesNotMatch", http.StatusForbidden, "The request signature that the server calculated does not match the signature that you provided. Check your secret access key and signing method."},
	SlowDown:                          {"SlowDown", http.StatusServiceUnavailable, "Please reduce your request rate."},
	StorageFull:                       {"StorageFull", http.StatusInsufficientStorage, "The storage has reached its reserve; writes are refused until space is freed. Reads go on."},
	ContentSHA256Mismatch:             {"XAmzContentSHA256Mismatch", http.StatusBadRequest, "The provided 'x-amz-content-sha256' header does not match what was computed."},
	ClientClosed:                      {"ClientClosedRequest", StatusClientClosed, "The client closed the connection."},

	AccessControlListNotSupported:        {"AccessControlListNotSupported", http.StatusBadRequest, "The bucket does not allow ACLs."},
	AccessForbidden:                      {"AccessForbidden", http.StatusForbidden, "CORSResponse: This CORS request is not allowed."},
	BadRequest:                           {"BadRequest", http.StatusBadRequest, "The request is not valid."},
	BucketAlreadyExists:                  {"BucketAlreadyExists", http.StatusConflict, "The requested bucket name is not available. Select a different name and try again."},
	ExpiredToken:                         {"ExpiredToken", http.StatusBadRequest, "The provided token has expired."},
	InvalidBucketACLWithObjectOwnership:  {"InvalidBucketAclWithObjectOwnership", http.StatusBadRequest, "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting."},
	InvalidBucketState:                   {"InvalidBucketState", http.StatusConflict, "The request is not valid for the bucket's versioning and object lock settings."},
	InvalidPolicyDocument:                {"InvalidPolicyDocument", http.StatusBadRequest, "The content of the form does not meet the conditions specified in the policy document."},
	InvalidRetentionPeriod:               {"InvalidRetentionPeriod", http.StatusBadRequest, "The default retention period is not valid."},
	InvalidTag:                           {"InvalidTag", http.StatusBadRequest, "The tag provided was not a valid tag."},
	MalformedACL:                         {"MalformedACLError", http.StatusBadRequest, "The ACL that you provided was not well formed or did not validate against our published schema."},
	MalformedPOSTRequest:                 {"MalformedPOSTRequest", http.StatusBadRequest, "The body of your POST request is not well-formed multipart/form-data."},
	MalformedPolicy:                      {"MalformedPolicy", http.StatusBadRequest, "The policy is not valid."},
	MaxPostPreDataLengthExceeded:         {"MaxPostPreDataLengthExceededError", http.StatusBadRequest, "Your POST request fields preceding the upload file were too large."},
	NoSuchBucketPolicy:                   {"NoSuchBucketPolicy", http.StatusNotFound, "The bucket policy does not exist."},
	NoSuchCORSConfiguration:              {"NoSuchCORSConfiguration", http.StatusNotFound, "The CORS configuration does not exist."},
	NoSuchLifecycleConfiguration:         {"NoSuchLifecycleConfiguration", http.StatusNotFound, "The lifecycle configuration does not exist."},
	NoSuchObjectLockConfiguration:        {"NoSuchObjectLockConfiguration", http.StatusNotFound, "The specified object does not have an ObjectLock configuration."},
	NoSuchPublicAccessBlockConfiguration: {"NoSuchPublicAccessBlockConfiguration", http.StatusNotFound, "The public access block configuration was not found."},
	NoSuchTagSet:                         {"NoSuchTagSet", http.StatusNotFound, "The TagSet does not exist."},
	ObjectLockConfigurationNotFound:      {"ObjectLockConfigurationNotFoundError", http.StatusNotFound, "Object Lock configuration does not exist for this bucket."},
	QuotaExceeded:                        {"QuotaExceeded", http.StatusForbidden, "The upload would exceed the bucket's quota."},
	TooManyBuckets:                       {"TooManyBuckets", http.StatusBadRequest, "You have attempted to create more buckets than allowed."},

	EncryptionConfigurationNotFound:  {"ServerSideEncryptionConfigurationNotFoundError", http.StatusNotFound, "The server side encryption configuration was not found."},
	MetadataConfigurationNotFound:    {"MetadataConfigurationNotFound", http.StatusNotFound, "The metadata configuration was not found."},
	NoSuchConfiguration:              {"NoSuchConfiguration", http.StatusNotFound, "The specified configuration does not exist."},
	NoSuchWebsiteConfiguration:       {"NoSuchWebsiteConfiguration", http.StatusNotFound, "The specified bucket does not have a website configuration."},
	OwnershipControlsNotFound:        {"OwnershipControlsNotFoundError", http.StatusNotFound, "The bucket ownership controls were not found."},
	ReplicationConfigurationNotFound: {"ReplicationConfigurationNotFoundError", http.StatusNotFound, "The replication configuration was not found."},

	KMSDisabled:                {"KMS.DisabledException", http.StatusBadRequest, "The master key cannot be used."},
	InvalidEncryptionAlgorithm: {"InvalidEncryptionAlgorithmError", http.StatusBadRequest, "The encryption request that you specified is not valid. The valid value is AES256."},

	WriteDeadlineExceeded: {"WriteDeadlineExceeded", http.StatusBadRequest, "The write's deadline has passed. This attempt changed nothing, but an earlier one may have. If the deadline is new, check the nodes' clocks, or write without an ID."},
	InvalidWriteDeadline:  {"InvalidWriteDeadline", http.StatusBadRequest, "x-amz-objstore-write-deadline is more than 15 minutes ahead. Compute it in Unix seconds from the Date header of a response."},
	WriteIDMismatch:       {"WriteIdMismatch", http.StatusConflict, "The write ID was already used for a different write of this key. Choose a new random ID for each write."},
}

// String is the code as it stands in the XML.
func (c Code) String() string { return table[c].name }

// Status is the HTTP status.
func (c Code) Status() int { return table[c].status }

// Message is the text for an error that brings none of its own.
func (c Code) Message() string { return table[c].message }
