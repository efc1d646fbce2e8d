package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/blob/readlease"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// maxRetireDelay is the longest pause between two short passes that replace nothing.
const maxRetireDelay = 15 * time.Second

var errOldMap = errors.New("waiting until the metadata groups refuse writes that use the old map")

// retireID names one metadata group's part of a cluster.Retirement.
type retireID struct {
	group   ident.Group
	profile erasure.Profile
	epoch   uint64
}

// retirer empties the closing PGs of a profile, in a group that this node leads.
//
// A pass hands the blobs to all nodes (retiresend.go), which re-encode them (reencode.go). A blob
// that fails stays for the next pass. Invariant: the group reports only after it refuses commits into
// these PGs, and has then found neither a blob nor garbage in them. That check reads the rows again,
// so neither the cursor nor a node's reply can make it wrong.
type retirer struct {
	*mover
	retireID
	kicks   int64   // Worker.kicked at the last round
	backoff backoff // after a round that changed nothing

	mu struct {
		sync.Mutex
		waiting    string // why the last round did not report
		advanced   bool   // this round has replaced a blob
		pass, last passTally
	}
}

// passTally describes the blobs that one pass has left.
type passTally struct {
	unreadable int64
	failure    string // why the last of the others failed
}

// unreported returns the parts of retirements that these groups have yet to do.
func unreported(v *cluster.View, groups []ident.Group) (ids []retireID) {
	for _, r := range v.Retirements {
		for _, g := range groups {
			if !slices.Contains(r.Done, g) {
				ids = append(ids, retireID{g, r.Profile, r.Epoch})
			}
		}
	}
	return ids
}

func (m *mover) newRetirer(id retireID) *retirer { return &retirer{mover: m, retireID: id} }

func (r *retirer) round(ctx context.Context) {
	if kicks := r.w.kicked.Load(); kicks != r.kicks {
		r.kicks, r.backoff = kicks, backoff{}
	}
	if time.Now().Before(r.backoff.at) {
		return
	}
	why := r.advance(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.waiting, r.mu.advanced = "", false
	if why != nil {
		r.mu.waiting = oerr.StripOps(why.Error())
	}
}

// advance runs a pass, or reports if nothing is left. Its error says what it is waiting for.
func (r *retirer) advance(ctx context.Context) error {
	began, v := time.Now(), r.w.deps.Source.View() // at least as new as the retirement
	if v.Recovering() {
		return errRecovering
	}
	pgs := selectPGs(v, func(pg *cluster.PG) bool { return pg.Profile == r.profile && pg.State == cluster.PGClosing })
	fence, err := r.minEpoch(ctx, r.group, v)
	if err == nil && fence < r.epoch {
		return errOldMap
	}
	found := false
	if err == nil {
		found, err = r.hasBlobs(ctx, pgs)
	}
	if err == nil && !found {
		r.mu.Lock()
		r.mu.pass, r.mu.last = passTally{}, passTally{}
		r.mu.Unlock()
		err = r.report(ctx, pgs)
	}
	r.backoff.at = time.Now().Add(min(pause(roundInterval, time.Since(began)), maxRetireDelay))
	if err != nil || !found {
		return err
	}
	return r.runPass(ctx, pgs)
}

func (r *retirer) blobs(ctx context.Context, pgs []ident.PG, after []byte, rows int) (*metadata.Answer, error) {
	return r.w.groupQuery(ctx, r.group, &metadata.Query{Op: metadata.QueryPGBlobs, PGs: pgs, After: string(after), Max: rows})
}

func (r *retirer) hasBlobs(ctx context.Context, pgs []ident.PG) (bool, error) {
	for after := []byte(nil); ; {
		a, err := r.blobs(ctx, pgs, after, pageRows)
		if err != nil {
			return false, err
		}
		if after = nextPage(a); len(a.Blobs) > 0 || len(after) == 0 {
			return len(a.Blobs) > 0, nil
		}
	}
}

// runPass continues the pass until it ends, is held, or no node can take blobs.
func (r *retirer) runPass(ctx context.Context, pgs []ident.PG) (err error) {
	var refused error
	began := time.Now()
	ended := r.w.scan(ctx, fmt.Sprintf("retire/%d/%s", r.group, r.profile), 0, func(after []byte) ([]byte, bool) {
		if err = r.hold(ctx, r.profile); err != nil || refused != nil {
			return nil, false
		}
		var a *metadata.Answer
		if a, err = r.blobs(ctx, pgs, after, metadata.MaxListKeys); err != nil {
			return nil, false
		}
		refused = r.sendAll(ctx, a.Blobs)
		return nextPage(a), true // even after a refusal, in case these blobs are its cause
	})
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if ended {
		r.mu.last, r.mu.pass = r.mu.pass, passTally{}
	}
	if r.mu.advanced {
		r.backoff = backoff{}
	} else { // blobs that keep failing take at most half of the time
		r.backoff.delay = retry.Next(r.backoff.delay, roundInterval, maxRetireDelay)
		r.backoff.at = time.Now().Add(max(r.backoff.delay, time.Since(began)))
	}
	return refused
}

// report ends the group's part, unless its garbage still needs the PGs.
func (r *retirer) report(ctx context.Context, pgs []ident.PG) error {
	q := &metadata.Query{Op: metadata.QueryGarbage, Max: metadata.MaxListKeys}
	for more := true; more; {
		a, err := r.w.groupQuery(ctx, r.group, q)
		if err != nil {
			return err
		}
		if r.needsPGs(ctx, a.Garbage, pgs) {
			return fmt.Errorf("the old shards of profile %s are kept for OBJ_GARBAGE_GRACE (%s), and while clients read them",
				r.profile, r.w.cfg.GarbageGrace)
		}
		q.After, more = a.Next, a.Truncated
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := r.w.deps.Source.Exec(ctx, &cluster.Command{Op: cluster.OpFinishRetirement, Profile: r.profile, Epoch: r.epoch, Group: r.group})
	return err
}

// needsPGs reports whether a row in one of the PGs may have a reader, or can still be collected. A
// row that waits only for a failed drive might wait for ever, and is later collected without its PG.
func (r *retirer) needsPGs(ctx context.Context, rows []metadata.GarbageRow, pgs []ident.PG) bool {
	v, now := r.w.deps.Source.View(), time.Now()
	var stuck []readlease.Blob
	for i := range rows {
		row := &rows[i]
		if _, closing := slices.BinarySearch(pgs, row.Blob.PG); !closing || row.Blob.K == 0 {
			continue
		}
		if !olderThan(row.Created, now, r.w.cfg.GarbageGrace) || !r.hasFailedHolder(v, &v.PGs[row.Blob.PG]) {
			return true
		}
		stuck = append(stuck, readlease.Blob{ID: row.Blob.ID, KeyHash: readlease.HashKey(row.Key)})
	}
	if len(stuck) == 0 {
		return false
	}
	leased, cover := r.w.leased(ctx, stuck)
	return cover != coverageAll || slices.Contains(leased, true)
}

func (r *retirer) hasFailedHolder(v *cluster.View, pg *cluster.PG) bool {
	for slot := range pg.Drives {
		for _, id := range pg.Holders(uint8(slot)) {
			if d := v.Drives[id]; d.Failed() || d.DownSince != 0 || !r.w.deps.Alive(d.Node) {
				return true
			}
		}
	}
	return false
}

// reencodeProgress returns this node's part of the progress.
func (m *mover) reencodeProgress() ReencodeProgress {
	p := ReencodeProgress{DoneBytes: m.reencoded.Load(), BytesPerSecond: m.reencodeRate.perSecond(time.Now())}
	m.retirers.each(func(r *retirer) {
		r.mu.Lock()
		defer r.mu.Unlock()
		p.Unreadable += max(r.mu.pass.unreadable, r.mu.last.unreadable)
		if why := cmp.Or(r.mu.waiting, r.mu.pass.failure, r.mu.last.failure); why != "" {
			p.Waiting = append(p.Waiting, why)
		}
	})
	p.Waiting = firstReasons(p.Waiting)
	return p
}

func (p *ReencodeProgress) add(other ReencodeProgress) {
	p.DoneBytes += other.DoneBytes
	p.BytesPerSecond += other.BytesPerSecond
	p.Unreadable += other.Unreadable
	p.Waiting = firstReasons(append(p.Waiting, other.Waiting...))
}
