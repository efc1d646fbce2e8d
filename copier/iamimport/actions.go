package iamimport

import (
	"slices"
	"strings"
)

// level is the kind of resource that an action has.
type level uint8

const (
	onBucket level = iota
	onObject
	onSession // sts:AssumeRole, which has none
)

// minioActions are the actions that MinIO asks about for the requests that objstore serves.
var minioActions = [...][]string{
	onBucket: strings.Fields(`s3:CreateBucket s3:DeleteBucket s3:DeleteBucketPolicy s3:GetBucketCors
		s3:GetBucketLocation s3:GetBucketNotification s3:GetBucketObjectLockConfiguration
		s3:GetBucketPolicy s3:GetBucketPolicyStatus s3:GetBucketTagging s3:GetBucketVersioning
		s3:GetEncryptionConfiguration s3:GetLifecycleConfiguration s3:GetReplicationConfiguration
		s3:ListAllMyBuckets s3:ListBucket s3:ListBucketMultipartUploads s3:ListBucketVersions
		s3:PutBucketCors s3:DeleteBucketCors s3:PutBucketNotification s3:PutBucketObjectLockConfiguration
		s3:PutBucketPolicy s3:PutBucketTagging s3:PutBucketVersioning s3:PutEncryptionConfiguration
		s3:PutLifecycleConfiguration s3:PutReplicationConfiguration s3:ListenBucketNotification`),
	onObject: strings.Fields(`s3:AbortMultipartUpload s3:BypassGovernanceRetention s3:DeleteObject
		s3:DeleteObjectTagging s3:DeleteObjectVersion s3:GetObject s3:GetObjectAttributes
		s3:GetObjectLegalHold s3:GetObjectRetention s3:GetObjectTagging s3:GetObjectVersionAttributes
		s3:ListMultipartUploadParts s3:PutObject s3:PutObjectLegalHold s3:PutObjectRetention
		s3:PutObjectTagging`),
	onSession: {"sts:AssumeRole"},
}

// alsoGoverns lists the actions of objstore whose requests MinIO decides by another action.
var alsoGoverns = map[string]string{
	"s3:ListBucket":          "s3:ListBucketVersions",
	"s3:GetObject":           "s3:GetObjectVersion",
	"s3:DeleteObject":        "s3:DeleteObjectVersion",
	"s3:GetObjectTagging":    "s3:GetObjectVersionTagging",
	"s3:PutObjectTagging":    "s3:PutObjectVersionTagging",
	"s3:DeleteObjectTagging": "s3:DeleteObjectVersionTagging",
	"s3:GetBucketPolicy":     "s3:GetBucketAcl s3:GetBucketOwnershipControls s3:GetBucketPublicAccessBlock",
	"s3:PutBucketPolicy":     "s3:PutBucketAcl s3:PutBucketOwnershipControls s3:PutBucketPublicAccessBlock",
}

// namesAction reports whether MinIO takes an entry of Action or NotAction to cover an action.
func namesAction(entry, action string) bool {
	return match(entry, action) || (entry == "s3:GetObjectVersion" && action == "s3:GetObject")
}

// actionsAt returns the actions of one level that the statement covers in MinIO.
func (s *statement) actionsAt(l level) []string {
	return filter(minioActions[l], func(action string) bool {
		names := func(entry string) bool { return namesAction(entry, action) }
		return (len(s.Action) == 0 || slices.ContainsFunc(s.Action, names)) &&
			!slices.ContainsFunc(s.NotAction, names)
	})
}

// ourActions returns the actions that give a rule the same effect here.
func (r rule) ourActions() []string {
	var actions []string
	for _, action := range r.actions {
		switch {
		case action == "s3:ListAllMyBuckets": // see impliedStatements
		case !r.deny && (action == "s3:DeleteObjectVersion" || action == "s3:DeleteBucketCors"):
			// Alone, the first allows nothing in MinIO, and the second less than it would here.
		case action == "s3:DeleteBucketCors":
			actions = append(actions, "s3:PutBucketCors")
		default:
			actions = append(append(actions, action), strings.Fields(alsoGoverns[action])...)
		}
	}
	return sortedSet(actions)
}

// noteActions reports the actions of a statement that mean something else here.
func (t *translator) noteActions(s *statement) {
	if s.Effect == deny {
		listing := rule{actions: s.actionsAt(onBucket)}
		if listing.has("s3:ListBucket") != listing.has("s3:ListBucketVersions") {
			t.note("a Deny of s3:ListBucket or s3:ListBucketVersions refuses listing versions; " +
				"MinIO lists them if either is allowed")
		}
		return
	}
	for _, entry := range sortedSet(s.Action) {
		names := func(action string) bool { return namesAction(entry, action) }
		switch {
		case entry == "*" || strings.HasPrefix(entry, "admin:"):
			t.note("admin actions are left out; attach the built-in policy admin or monitor where needed")
		case strings.HasSuffix(entry, "VersionTagging"): // MinIO never asks about these
		case !slices.ContainsFunc(slices.Concat(minioActions[:]...), names):
			t.note("the action %.80q has no counterpart here, and is left out", entry)
		}
	}
}
