package condition

import (
	"fmt"
	"time"

	"objstore/admin"
	"objstore/cluster"
)

// rotationNotices says that a rotation of the cluster's keys is unfinished. It never finishes by itself.
func (a *advisor) rotationNotices() []finding {
	r := &a.v.Rotation
	if r.Phase == "" {
		return nil
	}
	advice := "When every node is running, finish it"
	if r.Phase == cluster.PhaseUse && r.SessionsEnd != 0 {
		advice = fmt.Sprintf("Sessions from before it end by %s. After that, finish it", time.UnixMilli(r.SessionsEnd).UTC().Format(time.RFC3339))
	}
	return []finding{notice(admin.KindKeyRotation, "cluster", fmt.Sprintf("a key rotation is unfinished in phase %s, so the old keys may still work", r.Phase),
		offer(advice, "objstore admin cluster rotate-keys")...)}
}
