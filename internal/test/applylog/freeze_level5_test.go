package applylog

import "testing"

func TestFreezeLevel5(t *testing.T) {
	freezeLogs(t, []script[clusterLog]{
		{"raise-to-level-5", clusterLog.raiseToLevel5}, {"every-field-level-5", clusterLog.everyField},
		{"imported-identities", clusterLog.importedIdentities}, {"drive-paths", clusterLog.drivePaths},
		{"seven-voters", formsWith(7, formation{level: 5, nodes: 8, drives: 1, parity: 3})},
		{"seven-voters-16-nodes", formsWith(7, formation{level: 5, nodes: 16, drives: 2, parity: 4})},
		{"five-voters-at-level-4", formsWith(5, formation{level: 4, nodes: 8, drives: 1, parity: 3})},
		{"five-voters-on-7-nodes", formsWith(5, formation{level: 5, nodes: 7, drives: 2, parity: 3})},
		{"five-voters-on-1-node", formsWith(5, formation{level: 5, nodes: 1, drives: 12, parity: 4})},
		{"five-voters-with-2-parity", formsWith(5, formation{level: 5, nodes: 8, drives: 1, parity: 2})},
		{"grow-to-seven-voters", clusterLog.growToSevenVoters},
		{"required-racks", clusterLog.requiredRacks}, {"inherited-racks", clusterLog.inheritedRacks},
	}, []script[metadataLog]{
		{"exempt-stamps", metadataLog.exemptStamps}, {"rule-origins", metadataLog.ruleOrigins},
		{"destinations", metadataLog.destinations}, {"rollbacks", metadataLog.rollbacks},
		{"rolled-back-versions", metadataLog.rolledBackVersions},
		{"expiry-is-no-rollback", metadataLog.expiryIsNoRollback},
		{"resolved-conflicts", metadataLog.resolvedConflicts},
		{"long-garbage-pages", metadataLog.longGarbagePages},
		{"malformed-level-5", metadataLog.malformedLevel5},
	})
}
