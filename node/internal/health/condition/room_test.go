package condition_test

import (
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
)

func TestStatusWarnsBeforeTheRoomForBucketsOrPoliciesIsUsedUp(t *testing.T) {
	const rest = " use 75 % of the cluster's limit. Delete unused ones; user Team owns the most."
	for use, want := range map[cluster.OwnerUse]string{
		{Buckets: 74_998, AccessBytes: 24<<20 - 1}: "",
		{Buckets: 74_999}:                          "buckets" + rest,
		{Buckets: 1, AccessBytes: 24 << 20}:        "bucket policies and CORS rules" + rest,
	} {
		v, got := moving(), ""
		v.Owned = map[string]cluster.OwnerUse{"id": use, cluster.RootID: {Buckets: 1}}
		v.UsersByID = map[string]*cluster.User{"id": {Name: "Team"}}
		for _, f := range observed(v, refilling()).Info().Health.All() {
			if f.Kind == admin.KindNearLimit {
				got += strings.Join(f.Warnings(), "")
			}
		}
		if got != want {
			t.Errorf("%+v: got %q, want %q", use, got, want)
		}
	}
}
