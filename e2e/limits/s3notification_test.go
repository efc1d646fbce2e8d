package limits

import (
	"net/http"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
)

func s3NotificationCases() map[string]s3Case {
	rules := "<NotificationConfiguration>" + repeat(100, "<QueueConfiguration><Id>%d</Id><Queue>events</Queue>"+
		"<Event>s3:ObjectCreated:*</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>"+strings.Repeat(">", 110)+
		"</Value></FilterRule></S3Key></Filter></QueueConfiguration>") + "</NotificationConfiguration>"
	return map[string]s3Case{
		// An accepted watch never ends, so this one is refused after its filter has been parsed.
		// Package object tests the bounds of open watches.
		"ListenBucketNotification": {status: http.StatusBadRequest, enlarge: func(_ *testing.T, _ *node, r *request) {
			r.query = strings.Repeat("events=s3%3AObjectCreated%3APut&", 20) + "ping=0&prefix=" + strings.Repeat("p", 1024)
		}},
		// The users lack the grant, which is checked after the rules have been parsed.
		"PutBucketNotificationConfiguration": {status: http.StatusForbidden, enlarge: withXML(rules, 128<<10)},
		"GetBucketNotificationConfiguration": {enlarge: func(t *testing.T, n *node, r *request) {
			r.path = n.once("notification rules", func() string {
				bucket := n.emptyBucket(t, "notifying") // nothing is written, so nothing is sent
				_, err := n.admin.AddTarget(t.Context(), "events", admin.TargetRequest{Kind: "webhook", URL: n.Nodes[0].S3, NoCheck: true})
				must.Succeed(t, err)
				n.must(t, n.root, request{method: http.MethodPut, path: bucket, query: "notification", body: []byte(rules)})
				return bucket
			})
		}},
	}
}
