package policy

import (
	"fmt"
	"slices"
	"strings"
)

// The condition keys that describe the caller, the bucket and the time, as Context.Values receives them.
const (
	KeyCurrentTime   = "aws:currenttime" // RFC 3339
	KeyEpochTime     = "aws:epochtime"   // seconds
	KeyUsername      = "aws:username"
	KeyUserID        = "aws:userid"       // canonical ID, or AnonymousID
	KeyPrincipalARN  = "aws:principalarn" // Principal.ARN
	KeyPrincipalType = "aws:principaltype"
	KeyBucketOwner   = "objstore:bucketowner" // canonical ID
)

// AnonymousID is the value of KeyUserID for an anonymous caller.
const AnonymousID = "anonymous"

// The condition keys that describe the request, as Context.Values receives them.
const (
	KeySecureTransport = "aws:securetransport" // "true" or "false"
	KeySourceIP        = "aws:sourceip"        // without a port
	KeyUserAgent       = "aws:useragent"
	KeyReferer         = "aws:referer"

	KeyPrefix    = "s3:prefix"
	KeyDelimiter = "s3:delimiter"
	KeyMaxKeys   = "s3:max-keys"
	KeyVersionID = "s3:versionid"

	KeyExistingObjectTag    = "s3:existingobjecttag/" // followed by the tag's name
	KeyRequestObjectTag     = "s3:requestobjecttag/"  // followed by the tag's name
	KeyRequestObjectTagKeys = "s3:requestobjecttagkeys"

	KeyACL                  = "s3:x-amz-acl"
	KeyGrantRead            = "s3:x-amz-grant-read"
	KeyGrantWrite           = "s3:x-amz-grant-write"
	KeyGrantReadACP         = "s3:x-amz-grant-read-acp"
	KeyGrantWriteACP        = "s3:x-amz-grant-write-acp"
	KeyGrantFullControl     = "s3:x-amz-grant-full-control"
	KeyCopySource           = "s3:x-amz-copy-source"
	KeyMetadataDirective    = "s3:x-amz-metadata-directive"
	KeyStorageClass         = "s3:x-amz-storage-class"
	KeySSE                  = "s3:x-amz-server-side-encryption"
	KeySSEKMSKeyID          = "s3:x-amz-server-side-encryption-aws-kms-key-id"
	KeySSECustomerAlgorithm = "s3:x-amz-server-side-encryption-customer-algorithm"
	KeyContentSHA256        = "s3:x-amz-content-sha256"
	KeyObjectOwnership      = "s3:x-amz-object-ownership"
	KeyLocationConstraint   = "s3:locationconstraint"
	KeyIfMatch              = "s3:if-match"
	KeyIfNoneMatch          = "s3:if-none-match"
	KeyObjectCreation       = "s3:objectcreationoperation" // false for the calls before CompleteMultipartUpload

	KeyAuthType         = "s3:authtype"         // REST-HEADER, REST-QUERY-STRING or POST
	KeySignatureVersion = "s3:signatureversion" // AWS or AWS4-HMAC-SHA256
	KeySignatureAge     = "s3:signatureage"     // milliseconds
	KeyTLSVersion       = "s3:tlsversion"       // such as 1.3

	KeyLockMode          = "s3:object-lock-mode"
	KeyLockRetainUntil   = "s3:object-lock-retain-until-date" // RFC 3339
	KeyLockLegalHold     = "s3:object-lock-legal-hold"
	KeyLockRemainingDays = "s3:object-lock-remaining-retention-days"
)

// CallerKeys returns the keys that describe the caller, the bucket and the time.
func CallerKeys() []string {
	return []string{KeyCurrentTime, KeyEpochTime, KeyUsername, KeyUserID, KeyPrincipalARN, KeyPrincipalType, KeyBucketOwner}
}

// RequestKeys returns the keys that describe the request. A key that ends in a slash is followed by a tag's name.
func RequestKeys() []string {
	return []string{
		KeySecureTransport, KeySourceIP, KeyUserAgent, KeyReferer,
		KeyPrefix, KeyDelimiter, KeyMaxKeys, KeyVersionID,
		KeyExistingObjectTag, KeyRequestObjectTag, KeyRequestObjectTagKeys,
		KeyACL, KeyGrantRead, KeyGrantWrite, KeyGrantReadACP, KeyGrantWriteACP, KeyGrantFullControl,
		KeyCopySource, KeyMetadataDirective, KeyStorageClass, KeySSE, KeySSEKMSKeyID, KeySSECustomerAlgorithm,
		KeyContentSHA256, KeyObjectOwnership, KeyLocationConstraint, KeyIfMatch, KeyIfNoneMatch, KeyObjectCreation,
		KeyAuthType, KeySignatureVersion, KeySignatureAge, KeyTLSVersion,
		KeyLockMode, KeyLockRetainUntil, KeyLockLegalHold, KeyLockRemainingDays,
	}
}

// Keys returns every key that a policy may use.
func Keys() []string { return append(CallerKeys(), RequestKeys()...) }

// anyCaseMark follows a tag's name in a key that ignores its case. No policy can write it there.
const anyCaseMark = "*"

// MatchesTag reports whether the part of a key after its slash asks for the tag with this name.
// Several tags of one object may match.
func MatchesTag(asked, name string) bool {
	if base, anyCase := strings.CutSuffix(asked, anyCaseMark); anyCase {
		return strings.EqualFold(base, name)
	}
	return asked == name
}

// parseKey returns a key as Context.Values expects it.
func parseKey(name string) (string, error) {
	key, tag, tagged := strings.Cut(name, "/")
	key = lower(key)
	if tagged {
		key += "/"
	}
	if !slices.Contains(Keys(), key) {
		return "", fmt.Errorf("condition key %q is not supported; docs/authentication.md lists the keys", name)
	}
	if tagged && (tag == "" || strings.ContainsAny(tag, "*?$")) {
		return "", fmt.Errorf("condition key %q needs the exact name of a tag after the slash", name)
	}
	return key + tag, nil
}
