package condition

import (
	"fmt"

	"objstore/admin"
	"objstore/cluster"
)

// roomNotices warns once three quarters of the room for buckets, or for their policies, is used.
// Users are refused from seven eighths on.
func (a *advisor) roomNotices() (notices []finding) {
	for _, room := range []struct {
		what  string
		limit int64
		used  func(cluster.OwnerUse) int64
	}{
		{"buckets", cluster.MaxBuckets, func(u cluster.OwnerUse) int64 { return u.Buckets }},
		{"bucket policies and CORS rules", cluster.MaxAccessBytes, func(u cluster.OwnerUse) int64 { return u.AccessBytes }},
	} {
		var total, most int64
		var largest string
		for owner, use := range a.v.Owned {
			used := room.used(use)
			total += used
			if used > most || (used == most && owner < largest) {
				most, largest = used, owner
			}
		}
		if total < room.limit/4*3 {
			continue
		}
		advice := say("Delete unused ones.")
		if u := a.v.UsersByID[largest]; u != nil {
			advice = say("Delete unused ones; user %s owns the most.", u.Name)
		}
		text := fmt.Sprintf("%s use %d %% of the cluster's limit", room.what, 100*total/room.limit)
		notices = append(notices, notice(admin.KindNearLimit, "cluster", text, advice))
	}
	return notices
}
