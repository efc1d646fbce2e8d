package limits

import (
	"net/http"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/metadata"
)

func s3ReplicationCases() map[string]s3Case {
	// The rules are disabled, so the target is never contacted.
	rules := "<ReplicationConfiguration><Role>dr</Role>" + repeat(metadata.MaxReplicationFilters,
		"<Rule><ID>%d"+strings.Repeat(">", 250)+"</ID><Status>Disabled</Status><Prefix>"+strings.Repeat(">", 160)+
			"</Prefix><Destination><Bucket>arn:aws:s3:::replica</Bucket></Destination></Rule>") + "</ReplicationConfiguration>"
	return map[string]s3Case{
		// The users lack the grant, which is checked after the rules have been parsed.
		"PutBucketReplication":    {status: http.StatusForbidden, enlarge: withXML(rules, metadata.MaxReplicationDocument)},
		"DeleteBucketReplication": {status: http.StatusNoContent},
		"GetBucketReplication": {enlarge: func(t *testing.T, n *node, r *request) {
			r.path = n.once("replication rules", func() string {
				bucket := n.emptyBucket(t, "replicating")
				_, err := n.admin.AddTarget(t.Context(), "dr", admin.TargetRequest{Kind: "s3", URL: n.Nodes[0].S3, NoCheck: true,
					Key: &admin.TargetKey{AccessKey: n.root.accessKey, SecretKey: n.root.secretKey}})
				must.Succeed(t, err)
				n.must(t, n.root, request{method: http.MethodPut, path: bucket, query: "versioning",
					body: []byte("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")})
				n.must(t, n.root, request{method: http.MethodPut, path: bucket, query: "replication", body: []byte(rules)})
				return bucket
			})
		}},
	}
}
