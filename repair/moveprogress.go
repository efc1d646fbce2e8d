package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const (
	maxWaiting = 8                // sentences in MoveProgress.Waiting
	countWait  = time.Second      // how long a question waits for a new count before it uses the last one
	rateWindow = 10 * time.Second // the rate covers one or two of these
)

// MoveProgress describes the unfinished moves of the whole cluster, as the leaders of the metadata groups report them.
type MoveProgress struct {
	DoneBytes      int64          // of shards that are on their targets
	TotalBytes     int64          // including DoneBytes; an estimate until Counted
	Counted        bool           // every group has answered and has counted its shards
	BytesPerSecond int64          // recent rate
	Waiting        []string       // why moves do not advance, one sentence each
	Profiles       []ProfileUsage // empty while every placement group has the default profile
	Reencoding     ReencodeProgress
}

// ReencodeProgress describes the retirements of profiles. MoveProgress.Profiles has what is left.
type ReencodeProgress struct {
	DoneBytes      int64    `json:"done_bytes"`        // without parity; a node's restart lowers it
	BytesPerSecond int64    `json:"bytes_per_second"`  // recent rate
	Unreadable     int64    `json:"unreadable"`        // blobs with fewer than k shards, in the last passes
	Waiting        []string `json:"waiting,omitempty"` // why the work does not advance, one sentence each
}

// ProfileUsage is how much data is stored with one erasure profile.
type ProfileUsage struct {
	Profile      erasure.Profile
	Blobs, Bytes int64 // Bytes excludes parity
}

// groupProgress is one group's part of a wire.MethodMoveProgress reply.
type groupProgress struct {
	Group    ident.Group    `json:"group"`
	Done     int64          `json:"done"`
	Total    int64          `json:"total"`
	Counted  bool           `json:"counted"`
	Waiting  []string       `json:"waiting,omitempty"`
	Profiles []ProfileUsage `json:"profiles,omitempty"`
}

type nodeProgress struct {
	Groups         []groupProgress  `json:"groups"`
	BytesPerSecond int64            `json:"bytes_per_second"`
	Reencoding     ReencodeProgress `json:"reencoding,omitzero"`
}

// MoveProgress asks the leaders of all metadata groups. A leader that does not answer leaves Counted false. The bytes of
// finished moves stay in the figures until the map has no move left, or until their group gets a new leader.
func (w *Worker) MoveProgress(ctx context.Context) (MoveProgress, error) {
	v := w.deps.Source.View()
	if w.deps.Peers == nil || (!hasMoves(v) && !hasOtherProfiles(v)) {
		return MoveProgress{Counted: true}, nil
	}
	sum, groups := MoveProgress{Counted: true}, map[ident.Group]groupProgress{}
	var mu sync.Mutex
	eachNode(v, func(node ident.Node) {
		if !w.deps.Alive(node) {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, countWait+peerTimeout)
		defer cancel()
		var reply nodeProgress
		if raw, err := w.deps.Peers.Call(ctx, node, wire.MethodMoveProgress, nil); err != nil || json.Unmarshal(raw, &reply) != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		sum.BytesPerSecond += reply.BytesPerSecond
		sum.Reencoding.add(reply.Reencoding)
		for _, g := range reply.Groups {
			groups[g.Group] = g
		}
	})
	profiles := map[erasure.Profile]ProfileUsage{}
	for _, id := range groupsOf(v) {
		g, answered := groups[id]
		if !answered {
			g.Waiting = []string{fmt.Sprintf("metadata group %d has no leader that answers", id)}
		}
		sum.DoneBytes += g.Done
		sum.TotalBytes += g.Total
		sum.Counted = sum.Counted && g.Counted
		sum.Waiting = append(sum.Waiting, g.Waiting...)
		for _, u := range g.Profiles {
			addUsage(profiles, u)
		}
	}
	sum.Waiting = firstReasons(sum.Waiting)
	sum.Profiles = slices.SortedFunc(maps.Values(profiles), func(a, b ProfileUsage) int {
		return cmp.Or(cmp.Compare(a.Profile.K, b.Profile.K), cmp.Compare(a.Profile.M, b.Profile.M))
	})
	return sum, ctx.Err()
}

func firstReasons(all []string) []string {
	slices.Sort(all)
	all = slices.Compact(all)
	return all[:min(len(all), maxWaiting)]
}

// serveProgress is the handler of wire.MethodMoveProgress.
func (m *mover) serveProgress(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
	counts, v := m.counts(ctx), m.w.deps.Source.View()
	reply := nodeProgress{BytesPerSecond: m.rate.perSecond(time.Now()), Reencoding: m.reencodeProgress()}
	for group, count := range counts {
		reply.Groups = append(reply.Groups, m.progress(v, group, count))
	}
	return json.Marshal(reply)
}

// counts returns the census of each group, or nil. It renews old ones, and waits for that at most countWait.
func (m *mover) counts(ctx context.Context) map[ident.Group]*census {
	const poll = countWait / 50
	counts := map[ident.Group]*census{}
	for began := time.Now(); ; {
		old := false
		m.counters.each(func(c *counter) {
			old = c.request() || old
			counts[c.group] = c.latest.Load()
		})
		if !old || time.Since(began) >= countWait {
			return counts
		}
		retry.Signal(m.recount)
		if !retry.Pause(ctx, poll) {
			return counts
		}
	}
}

// progress sums up a group's moves. count may be nil.
func (m *mover) progress(v *cluster.View, group ident.Group, count *census) groupProgress {
	p := groupProgress{Group: group, Counted: count.covers(v)}
	if count == nil {
		count = &census{}
	}
	handled, stuck := map[moveID]int64{}, map[moveID]stuckMove{}
	m.groups.each(func(g *groupMover) {
		if g.group != group {
			return
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		maps.Copy(handled, g.mu.handled)
		maps.Copy(stuck, g.mu.stuck)
		p.Done += g.mu.finished
		p.Total += g.mu.finished
		if g.mu.waiting != "" {
			p.Waiting = append(p.Waiting, g.mu.waiting)
		}
	})
	eachMove(v, func(id moveID, pg *cluster.PG, move *cluster.Move) {
		if slices.Contains(move.Done, group) {
			return
		}
		p.Done += handled[id]
		p.Total += max(handled[id], count.shardBytes[id.PG])
		if why := stuck[id].why; why != "" {
			p.Waiting = append(p.Waiting, why)
		}
		if target := v.Drives[pg.Drives[id.Slot]]; target.Failed() {
			p.Waiting = append(p.Waiting, fmt.Sprintf("drive %d has failed while shards were moving to it", target.ID))
		}
	})
	p.Waiting = firstReasons(p.Waiting)
	if hasOtherProfiles(v) && count.all {
		p.Profiles = slices.Collect(maps.Values(count.profiles))
	}
	return p
}

// noteFinished keeps the bytes of finished moves in the progress.
func (g *groupMover) noteFinished(moves []moveID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, id := range moves {
		g.mu.finished += g.mu.handled[id]
		delete(g.mu.handled, id)
	}
}

// rateMeter measures the recent rate at which total grows.
type rateMeter struct {
	window time.Duration // 0 is rateWindow
	total  atomic.Int64
	mu     sync.Mutex
	marks  [2]rateMark // older, newer
}

type rateMark struct {
	at    time.Time
	total int64
}

// sample must be called several times in each rateWindow. Idle time before the first byte does not count.
func (r *rateMeter) sample(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch mark := (rateMark{now, r.total.Load()}); {
	case mark.total == r.marks[0].total:
		r.marks = [2]rateMark{mark, mark}
	case now.Sub(r.marks[1].at) >= cmp.Or(r.window, rateWindow):
		r.marks = [2]rateMark{r.marks[1], mark}
	}
}

func (r *rateMeter) perSecond(now time.Time) int64 { return int64(r.exact(now)) }

// exact is perSecond for rates that may be below 1.
func (r *rateMeter) exact(now time.Time) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return float64(r.total.Load()-r.marks[0].total) / max(now.Sub(r.marks[0].at), roundInterval).Seconds()
}
