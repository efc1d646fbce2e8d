package applylog

import "testing"

func TestFreezeLevel4(t *testing.T) {
	freezeLogs(t, []script[clusterLog]{
		{"raise-to-level-4", clusterLog.raiseToLevel4}, {"every-field-level-4", clusterLog.everyField},
		{"sealed-init", clusterLog.sealedInit}, {"key-rotation", clusterLog.keyRotation},
		{"former-cas", clusterLog.formerCAs}, {"targets", clusterLog.targets},
		{"failed-mounts", clusterLog.failedMounts}, {"retire-profile", clusterLog.retireProfile},
		{"restore-retired", clusterLog.restoreRetired},
	}, []script[metadataLog]{
		{"stated-times", metadataLog.statedTimes}, {"more-checksums", metadataLog.moreChecksums},
		{"replace-blobs", metadataLog.replaceBlobs}, {"write-ids", metadataLog.writeIDs},
		{"write-window", metadataLog.writeWindow}, {"changes", metadataLog.changes},
		{"logged-expiry", metadataLog.loggedExpiry}, {"subscribers", metadataLog.subscribers},
		{"gaps", metadataLog.gaps}, {"watches", metadataLog.watches},
		{"deleted-log", metadataLog.deletedLog}, {"replication-rules", metadataLog.replicationRules},
		{"replication-progress", metadataLog.replicationProgress},
		{"replication-walks", metadataLog.replicationWalks},
		{"malformed-level-4", metadataLog.malformedLevel4},
	})
}
