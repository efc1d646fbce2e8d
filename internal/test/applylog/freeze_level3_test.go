package applylog

import "testing"

func TestFreezeLevel3(t *testing.T) {
	freezeLogs(t, []script[clusterLog]{
		{"raise-to-level-3", clusterLog.raiseToLevel3}, {"every-field", clusterLog.everyField},
		{"bucket-flags", clusterLog.bucketFlags}, {"owner-limits", clusterLog.ownerLimits},
		{"root-buckets", clusterLog.rootBuckets}, {"root-access", clusterLog.rootAccess},
		{"providers", clusterLog.providers}, {"roles", clusterLog.roles}, {"sessions", clusterLog.sessions},
		{"master-keys", clusterLog.masterKeys}, {"key-grants", clusterLog.keyGrants},
	}, []script[metadataLog]{
		{"pg-index", metadataLog.pgIndex}, {"bucket-keys", metadataLog.bucketKeys},
		{"encrypted-objects", metadataLog.encryptedObjects}, {"encrypted-uploads", metadataLog.encryptedUploads},
		{"default-encryption", metadataLog.defaultEncryption}, {"invalid-encryption", metadataLog.invalidEncryption},
		{"malformed-level-3", metadataLog.malformedLevel3},
	})
}
