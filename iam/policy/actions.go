package policy

import (
	"errors"
	"fmt"
	"strings"
)

// s3Actions are the names of AWS's S3 actions
// (https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html). Some belong to operations that
// answer 501. Policies written for AWS name them, and allowing or denying them changes nothing.
const s3Actions = `
AbortMultipartUpload BypassGovernanceRetention CreateAccessPoint CreateBucket CreateBucketMetadataTableConfiguration
CreateJob DeleteAccessPoint DeleteAccessPointPolicy DeleteBucket DeleteBucketMetadataTableConfiguration
DeleteBucketPolicy DeleteBucketWebsite DeleteJobTagging DeleteObject DeleteObjectAnnotation DeleteObjectTagging
DeleteObjectVersion DeleteObjectVersionTagging DeleteStorageLensConfiguration DescribeJob GetAccelerateConfiguration
GetAccessPoint GetAccessPointPolicy GetAccessPointPolicyStatus GetAccountPublicAccessBlock GetAnalyticsConfiguration
GetBucketAbac GetBucketAcl GetBucketCORS GetBucketLocation GetBucketLogging GetBucketMetadataTableConfiguration
GetBucketNotification GetBucketObjectLockConfiguration GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus
GetBucketPublicAccessBlock GetBucketRequestPayment GetBucketTagging GetBucketVersioning GetBucketWebsite
GetEncryptionConfiguration GetIntelligentTieringConfiguration GetInventoryConfiguration GetJobTagging
GetLifecycleConfiguration GetMetricsConfiguration GetObject GetObjectAcl GetObjectAnnotation GetObjectAttributes
GetObjectLegalHold GetObjectRetention GetObjectTagging GetObjectTorrent GetObjectVersion GetObjectVersionAcl
GetObjectVersionAttributes GetObjectVersionForReplication GetObjectVersionTagging GetObjectVersionTorrent
GetReplicationConfiguration GetStorageLensConfiguration GetStorageLensDashboard InitiateReplication ListAccessPoints
ListAllMyBuckets ListBucket ListBucketMultipartUploads ListBucketVersions ListJobs ListMultiRegionAccessPoints
ListMultipartUploadParts ListObjectAnnotations ListStorageLensConfigurations ListTagsForResource
ObjectOwnerOverrideToBucketOwner PauseReplication PutAccelerateConfiguration PutAccessPointPolicy
PutAccessPointPublicAccessBlock PutAccountPublicAccessBlock PutAnalyticsConfiguration PutBucketAbac PutBucketAcl
PutBucketCORS PutBucketLogging PutBucketNotification PutBucketObjectLockConfiguration PutBucketOwnershipControls
PutBucketPolicy PutBucketPublicAccessBlock PutBucketRequestPayment PutBucketTagging PutBucketVersioning PutBucketWebsite
PutEncryptionConfiguration PutIntelligentTieringConfiguration PutInventoryConfiguration PutJobTagging
PutLifecycleConfiguration PutMetricsConfiguration PutObject PutObjectAcl PutObjectAnnotation PutObjectLegalHold
PutObjectRetention PutObjectTagging PutObjectVersionAcl PutObjectVersionTagging PutReplicationConfiguration
PutStorageLensConfiguration ReplicateDelete ReplicateObject ReplicateTags RestoreObject TagResource UntagResource
UpdateBucketMetadataAnnotationTableConfiguration UpdateBucketMetadataInventoryTableConfiguration
UpdateBucketMetadataJournalTableConfiguration UpdateJobPriority UpdateJobStatus UpdateObjectEncryption`

// The actions that are neither S3 nor admin actions.
const (
	ActionAssumeRole = "sts:AssumeRole"
	ActionUseRDMA    = "objstore:UseRDMA" // it has resources, and counts as an S3 action everywhere in this package
)

// isS3 reports whether an action, given in lower case, applies to buckets and objects.
func isS3[T text](action T) bool { return hasPrefix(action, "s3:") || hasPrefix(action, "objstore:") }

// Actions returns every action that a policy may name.
func Actions() []string {
	var all []string
	for name := range strings.FieldsSeq(s3Actions) {
		all = append(all, "s3:"+name)
	}
	return append(append(all, actionWatch, ActionAssumeRole, ActionUseRDMA), AdminActions()...)
}

var errUnknownAction = errors.New("matches no known action")

// parseAction parses an action or a pattern of actions, and reports whether it matches an S3 action.
func (ps *parser) parseAction(name string) (p pattern, s3 bool, err error) {
	if name != "*" && !strings.Contains(name, ":") {
		return nil, false, fmt.Errorf("action %q needs a service prefix, as in s3:GetObject", name)
	}
	if p, err = parsePattern(lower(name), syntax{wildcards: true}); err != nil {
		return nil, false, err
	}
	known := false
	for _, action := range ps.actions {
		if match(p, action) {
			known = true
			s3 = s3 || isS3(action)
		}
	}
	switch {
	case !known:
		return nil, false, fmt.Errorf("action %q %w; docs/authentication.md lists them", name, errUnknownAction)
	case ps.kind == Bucket && !s3:
		return nil, false, fmt.Errorf("action %q is not an S3 action; put it in an identity policy", name)
	}
	return p, s3, nil
}
