package applylog

import "testing"

func TestFreezeLevel2(t *testing.T) {
	freezeLogs(t, []script[clusterLog]{
		{"raise-format", clusterLog.raiseFormat}, {"retire", clusterLog.retire},
		{"one-node-grows", func(l clusterLog) {
			l.formLevel2(1, 4)
			l.join(2, 1)
		}},
		{"5-nodes-level-2", func(l clusterLog) { l.formLevel2(5, 1) }},
		{"20-nodes-level-2", func(l clusterLog) { l.formLevel2(20, 2) }},
		{"moves", clusterLog.moves}, {"cancel-moves", clusterLog.cancelMoves}, {"sources", clusterLog.sources},
		{"layout", clusterLog.layout}, {"placement-groups", clusterLog.placementGroups},
		{"users", clusterLog.users}, {"rights", clusterLog.rights}, {"keys", clusterLog.keys},
		{"bucket-access", clusterLog.bucketAccess}, {"identity-limits", clusterLog.identityLimits},
		{"access-limit", clusterLog.accessLimit},
	}, []script[metadataLog]{
		{"versions", metadataLog.versions}, {"locks", metadataLog.locks}, {"tags", metadataLog.tags},
		{"expiry", metadataLog.expiry}, {"usage", metadataLog.usage}, {"part-index", metadataLog.partIndex},
		{"invalid-settings", metadataLog.invalidSettings}, {"malformed-level-2", metadataLog.malformedLevel2},
	})
}
