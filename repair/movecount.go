package repair

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
)

const (
	minCountLife  = 2 * time.Second // a count is reused for this long, or for scanShare times its duration
	idleCountLife = 30              // times as long while nobody asks
	countPause    = 3               // times the duration of a page
)

// census is the size of one metadata group's data. Its memory depends on the number of PGs only.
type census struct {
	only       []ident.PG // the PGs that were counted, unless all were
	all        bool
	epoch      uint64             // of the map when the count began
	shardBytes map[ident.PG]int64 // in one slot
	profiles   map[erasure.Profile]ProfileUsage
	ended      time.Time
	took       time.Duration
}

func (c *census) life() time.Duration { return max(minCountLife, scanShare*c.took) }

// covers reports whether the census has the PGs that a count would need under v.
func (c *census) covers(v *cluster.View) bool {
	if c == nil {
		return false
	}
	return c.all || (!hasOtherProfiles(v) && !slices.ContainsFunc(movingPGs(v), func(pg ident.PG) bool {
		_, counted := slices.BinarySearch(c.only, pg)
		return !counted
	}))
}

func movingPGs(v *cluster.View) []ident.PG {
	return selectPGs(v, func(pg *cluster.PG) bool { return len(pg.Moves) > 0 })
}

// counter keeps the census of a group that this node leads. It counts on request, and now and then while the cluster
// has several profiles. With one profile, only the moving PGs are needed.
type counter struct {
	w      *Worker
	group  ident.Group
	wanted atomic.Bool
	latest atomic.Pointer[census]
}

func (m *mover) newCounter(group ident.Group) *counter { return &counter{w: m.w, group: group} }

// request asks for a new count if the latest is old, and reports whether it is.
func (c *counter) request() bool {
	last := c.latest.Load()
	old := !last.covers(c.w.deps.Source.View()) || time.Since(last.ended) > last.life()
	if old {
		c.wanted.Store(true)
	}
	return old
}

func (c *counter) round(ctx context.Context) {
	last := c.latest.Load()
	if !c.wanted.Load() && ((last != nil && time.Since(last.ended) < idleCountLife*last.life()) || !hasOtherProfiles(c.w.deps.Source.View())) {
		return
	}
	defer c.wanted.Store(false)
	next := &census{shardBytes: map[ident.PG]int64{}, profiles: map[erasure.Profile]ProfileUsage{}}
	v := c.w.deps.Source.View()
	next.only = movingPGs(v)
	next.epoch = v.Epoch
	q := blobsQuery(v, next.only, nil, metadata.MaxListKeys)
	if hasOtherProfiles(v) {
		q.Op, q.PGs = metadata.QueryBlobs, nil
	}
	next.all = q.Op == metadata.QueryBlobs
	began := time.Now()
	for {
		var took time.Duration
		a, err := c.w.query(ctx, c.group, q, &took)
		if err != nil {
			retry.Pause(ctx, roundInterval)
			return
		}
		for i := range a.Blobs {
			b := &a.Blobs[i].Blob
			next.shardBytes[b.PG] += shardLength(b)
			addUsage(next.profiles, ProfileUsage{Profile: erasure.Profile{K: b.K, M: b.M}, Blobs: 1, Bytes: b.Size})
		}
		q.After = a.Next
		if !a.Truncated {
			break
		}
		retry.Pause(ctx, max(countPause*took, c.w.pacer.scanPause(took)))
	}
	next.ended, next.took = time.Now(), time.Since(began)
	c.latest.Store(next)
}

func addUsage(sum map[erasure.Profile]ProfileUsage, u ProfileUsage) {
	u.Blobs += sum[u.Profile].Blobs
	u.Bytes += sum[u.Profile].Bytes
	sum[u.Profile] = u
}

func hasOtherProfiles(v *cluster.View) bool {
	return slices.ContainsFunc(v.PGs, func(pg cluster.PG) bool { return pg.Profile != v.Profile && pg.State != cluster.PGRetired })
}
