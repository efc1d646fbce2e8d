package replicator

import (
	"context"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/metadata"
)

func TestOneUsersLongCopiesLeaveASlowTargetToOthers(t *testing.T) {
	test(t, func(r *rig) {
		r.SetTarget("dr", func(t *cluster.Target) { t.BytesPerSec = 1 << 20 })
		r.behave(func(ctx context.Context, key string, send func(int) error) error {
			return sendFor(ctx, 3600*strings.Count(key, "huge"), send)
		})
		r.setRule("")
		r.fill("huge", 32)
		r.Pass(time.Second)

		rule, other := r.state().Rule, r.NewBucket()
		rule.Author = "bob"
		other.Do(&metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetVersioning,
			Settings: metadata.BucketSettings{Versioning: metadata.VersioningEnabled}})
		other.Do(&metadata.Command{Op: metadata.OpSetReplication, Replication: &metadata.ReplicationCommand{Rule: &rule}})
		other.Put("small")
		r.Pass(5 * time.Second)
		if s := other.Ask(&metadata.Query{Op: metadata.QueryReplication}).Replication.State; !s.Arrived(s.End) {
			r.Fatalf("the other user's key has not arrived: %+v", s)
		}
	})
}
