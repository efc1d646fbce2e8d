package applylog

import (
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
)

// The expected texts are those of release 0.5, built with Go 1.26. U+1FAE8 is an emoji of Unicode 15.
// Unicode 16 added the emoji U+1FAE9, and U+A7CB as the capital of U+0264.
func TestStoredRefusalsIgnoreNewerUnicode(t *testing.T) {
	const (
		typed  = "\u00c9\U0001fae8\U0001fae9\ua7cb"
		quoted = "\"\u00c9\U0001fae8" + `\U0001fae9\ua7cb"`
		folded = "\"\u00e9\U0001fae8" + `\U0001fae9\ua7cb"`
	)
	for _, c := range []struct {
		name   string
		group  ident.Group
		refuse func(*recorder)
		want   string
	}{
		{"the ETag of a listed part", 1, func(r *recorder) {
			listed := complete(1, 1)
			listed.Complete[0].ETag = typed
			metadataLog{r}.ok(createSpan("", ""), createUpload(1), putPart(1, 1, 1))
			metadataLog{r}.refused(listed)
		}, quoted},
		{"the start of a span", 1, func(r *recorder) {
			metadataLog{r}.ok(createSpan("", ""))
			metadataLog{r}.refused(createSpan(typed, ""))
		}, quoted},
		{"the name of a user", 0, func(r *recorder) {
			clusterLog{r}.ok(initCluster(1), raise(3, 0))
			clusterLog{r}.refused(createUser(typed, 1))
		}, quoted},
		{"the user of a role", 0, func(r *recorder) {
			role := putRole("role")
			role.IAM.Role = &cluster.Role{Name: "role", User: typed}
			clusterLog{r}.ok(initCluster(1), raise(3, 0))
			clusterLog{r}.refused(role)
		}, folded},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &recorder{t: t, replica: newReplica(c.group), index: 1, nowMS: startMS}
			c.refuse(r)
			if got := refusal(t, c.group, r.entries[len(r.entries)-1].Result); !strings.Contains(got, c.want) {
				t.Errorf("the refusal is %+q, want it to contain %+q", got, c.want)
			}
		})
	}
}
