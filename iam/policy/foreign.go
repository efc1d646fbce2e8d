package policy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"objstore/internal/base/parse"
)

// Policies written for AWS or MinIO name actions that objstore does not have, such as kms:Decrypt.
// These foreign actions match no request. Parse accepts one only where that cannot give more access
// than the author meant: a Deny of MinIO's admin:CreatePolicy would leave admin:PutPolicy open.

// minioUnserved are MinIO's own S3 actions whose operations do not exist here. A Deny of them holds.
// The first does exist; see parseStatement.
const minioUnserved = `s3:ListenBucketNotification s3:ListenNotification s3:ForceDeleteBucket
s3:PutObjectFanOut s3:ResetBucketReplicationState`

// minioRenamed gives our action for those of MinIO's whose operations exist here.
var minioRenamed = map[string]string{"s3:headbucket": "s3:ListBucket", "s3:deletebucketcors": "s3:PutBucketCORS"}

// minioAdmin are MinIO's admin actions, without their prefix.
const minioAdmin = `
AddUserToGroup AttachUserOrGroupPolicy BandwidthMonitor CancelBatchJob ConfigUpdate ConsoleLog
CreatePolicy CreateServiceAccount DataUsageInfo Decommission DescribeBatchJob DisableGroup
DisableUser EnableGroup EnableUser ExportBucketMetadata ExportIAM ForceUnlock GetBucketQuota
GetBucketTarget GetGroup GetPolicy GetUser Heal ImportBucketMetadata ImportIAM InspectData
KMSCreateKey KMSKeyStatus LicenseInfo ListBatchJobs ListGroups ListServiceAccounts
ListTemporaryAccounts ListTier ListUserPolicies ListUsers OBDInfo Profiling Prometheus Rebalance
RemoveServiceAccount RemoveUserFromGroup ReplicationDiff ServerInfo ServerTrace ServerUpdate
ServiceFreeze ServiceRestart ServiceStop SetBucketTarget SetTier SiteReplicationAdd
SiteReplicationDisable SiteReplicationInfo SiteReplicationOperation SiteReplicationRemove
SiteReplicationResync StartBatchJob StorageInfo TopLocksInfo UpdatePolicyAssociation
UpdateServiceAccount`

var (
	serviceAction = regexp.MustCompile(`^([a-z0-9-]+):([a-z0-9*?]+)$`)
	serviceARN    = regexp.MustCompile(`^arn:[a-z-]+:([a-z0-9-]+):`)
)

// listed reports whether a list that is separated by white space has a word, in any case.
func listed(list, word string) bool {
	return slices.ContainsFunc(strings.Fields(list), func(w string) bool { return strings.EqualFold(w, word) })
}

// isForeign reports whether an unknown action is another product's, and not a misspelling of ours.
func isForeign(name string, kind Kind) bool {
	switch m := serviceAction.FindStringSubmatch(lower(name)); {
	case m == nil:
		return false
	case isS3(m[0]):
		return listed(minioUnserved, name) || minioRenamed[m[0]] != ""
	default:
		return kind == Identity && (m[1] != "admin" || listed(minioAdmin, m[2]))
	}
}

func isForeignResource(name string) bool {
	m := serviceARN.FindStringSubmatch(name)
	return m != nil && m[1] != "s3"
}

func (s *statement) addForeign(name string) error {
	if s.restricts() && !listed(minioUnserved, name) {
		return fmt.Errorf("action %q %w, so it would restrict nothing; %s", name, errUnknownAction, foreignAdvice(name))
	}
	s.foreign = append(s.foreign, name)
	return nil
}

func foreignAdvice(name string) string {
	if ours := minioRenamed[lower(name)]; ours != "" {
		return "that request needs " + ours
	}
	if isWatch(name) {
		return "to allow mc watch, give it a bucket's ARN as Resource, and only supported conditions"
	}
	if strings.HasPrefix(lower(name), "admin:") {
		return "see the built-in policy monitor, and the admin actions in docs/authentication.md"
	}
	return "you can remove it"
}

// Unwrap returns the policy in the output of `mc admin policy info`, with or without --json. It
// returns any other document unchanged.
func Unwrap(document []byte) []byte {
	if len(document) > MaxSize {
		return document
	}
	for _, member := range []string{"policyInfo", "Policy"} {
		var outer map[string]json.RawMessage
		err := json.Unmarshal(parse.TrimBOM(document), &outer)
		if err != nil || outer["Statement"] != nil || !bytes.HasPrefix(outer[member], []byte("{")) {
			continue
		}
		if _, err := decodeJSON(document); err == nil { // it has no duplicate keys
			document = outer[member]
		}
	}
	return document
}
