package iam

import (
	"strings"

	"objstore/cluster"
)

// The actions of grants and of the read-only and read-write policies, as the elements of a JSON array. None changes a
// bucket's settings, deletes a version permanently, or sets or bypasses a lock.
const (
	readActions = `"s3:ListAllMyBuckets", "s3:ListBucket", "s3:ListBucketVersions",
        "s3:GetBucketLocation", "s3:GetBucketVersioning", "s3:GetBucketObjectLockConfiguration",
        "s3:GetObject", "s3:GetObjectVersion", "s3:GetObjectAttributes", "s3:GetObjectVersionAttributes",
        "s3:GetObjectTagging", "s3:GetObjectVersionTagging", "s3:GetObjectAcl", "s3:GetObjectVersionAcl",
        "s3:GetObjectRetention", "s3:GetObjectLegalHold"`
	writeActions = `"s3:PutObject", "s3:DeleteObject", "s3:PutObjectTagging", "s3:DeleteObjectTagging", "s3:PutObjectAcl",
        "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts", "s3:ListBucketMultipartUploads"`
)

// The parts of a document whose statements allow actions on every resource.
const (
	documentStart = `{
  "Version": "2012-10-17",
  "Statement": [`
	allowStart = `
    {
      "Effect": "Allow",
      "Action": [
        `
	allowEnd = `
      ],
      "Resource": "*"
    }`
	documentEnd = `
  ]
}
`
	ownerStatement = `,
    {
      "Effect": "Allow",
      "Action": "s3:*",
      "Resource": "*",
      "Condition": {"StringEquals": {"objstore:BucketOwner": "${aws:userid}"}}
    }`
)

func builtInNames() []string {
	return []string{"admin", "monitor", "own-buckets", "read-only", "read-write", "s3-admin"}
}

// builtIn returns the document of a built-in policy, or "".
func builtIn(name string) string {
	const start, end = documentStart + allowStart, allowEnd + documentEnd
	switch name {
	case "admin":
		return start + `"*"` + end
	case "monitor":
		return start + `"admin:Get*", "admin:List*"` + end
	case "own-buckets":
		return start + `"s3:CreateBucket", "s3:ListAllMyBuckets"` + allowEnd + ownerStatement + documentEnd
	case "read-only":
		return start + readActions + end
	case "read-write":
		return start + readActions + ",\n        " + writeActions + end
	case "s3-admin":
		return start + `"s3:*"` + end
	}
	return ""
}

// policyDocument returns the policy with a folded name, or "". A stored policy hides a built-in one that a later release added.
func policyDocument(v *cluster.View, name string) string {
	if p := v.Policies[name]; p != nil {
		return string(p.Document)
	}
	return builtIn(name)
}

// unversionedAction returns the plain form of one of the readActions on versions, or "".
func unversionedAction(action string) string {
	switch action {
	case "s3:GetObjectVersion":
		return "s3:GetObject"
	case "s3:GetObjectVersionAttributes":
		return "s3:GetObjectAttributes"
	case "s3:GetObjectVersionTagging":
		return "s3:GetObjectTagging"
	case "s3:GetObjectVersionAcl":
		return "s3:GetObjectAcl"
	case "s3:ListBucketVersions":
		return "s3:ListBucket"
	}
	return ""
}

// grantActions returns the actions that grants allow. The value is true for those that need a write grant.
func grantActions() map[string]bool {
	actions := map[string]bool{}
	for list, write := range map[string]bool{readActions: false, writeActions: true} {
		for action := range strings.SplitSeq(list, ",") {
			actions[strings.Trim(action, "\n \"")] = write
		}
	}
	return actions
}
