package repair

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"objstore/bucket/lifecycle"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// lifecyclePosition is where a bucket's lifecycle pass continues. A pass reads the versions under the rules' prefixes, then
// the uploads. It keeps its place when the rules change, so frequent changes do not starve the last keys.
//
// A position may be arbitrarily old. That is safe, because apply checks every fact that an expiration takes from it.
type lifecyclePosition struct {
	Rules   ident.ID `json:"rules"` // with which the pass began
	Uploads bool     `json:"uploads,omitempty"`
	// Key is the last key that was read, and Seq or Upload its last row. If both are zero, Key is the next prefix to read.
	Key    []byte   `json:"key,omitempty"`
	Seq    uint64   `json:"seq,omitempty"`
	Upload ident.ID `json:"upload,omitzero"`
	// Kept counts the versions of Key that were read and stay. Oldest is the oldest of them.
	Kept   int         `json:"kept,omitempty"`
	Oldest keptVersion `json:"oldest,omitzero"`
}

type keptVersion struct {
	ID           ident.ID `json:"id"`
	Seq          uint64   `json:"seq"`
	Created      int64    `json:"created"`
	LatestMarker bool     `json:"latest_marker,omitempty"`
}

// continuePass applies the rules to the next page of a bucket.
func (s *bucketScanner) continuePass(ctx context.Context, b *bucketTask, schedule *lifecycle.Schedule) (err error) {
	now := s.w.deps.Clock.Read()
	if !now.Confirmed {
		return oerr.Errorf("repair.lifecycle", oerr.Unavailable, "too few nodes have confirmed the time")
	}
	p := &lifecyclePage{schedule: schedule, now: now.NowMS}
	ended, _ := b.cursor.advance(ctx, func(after []byte) (next []byte, ok bool) {
		if json.Unmarshal(after, &p.at) != nil {
			p.at = lifecyclePosition{Rules: b.status.LifecycleID}
		}
		var more bool
		if more, err = s.readPage(ctx, b, p); err == nil {
			err = s.expire(ctx, b, p.expired)
		}
		if more && err == nil {
			next, err = json.Marshal(&p.at)
		}
		return next, err == nil
	})
	if ended {
		b.applied, b.fresh = p.at.Rules, b.cursor.Ended
	}
	s.save(b.status.Bucket, b.cursor)
	return err
}

// readPage reads the page at p's position into p, and reports whether another page follows.
func (s *bucketScanner) readPage(ctx context.Context, b *bucketTask, p *lifecyclePage) (more bool, err error) {
	prefixes := p.prefixes()
	if len(prefixes) == 0 {
		return p.skipTo(nil), nil
	}
	if !strings.HasPrefix(string(p.at.Key), prefixes[0]) {
		p.skipTo(prefixes)
	}
	q := &metadata.Query{Op: metadata.QueryVersions, Prefix: prefixes[0], Max: s.pageSize, WithTags: true}
	if p.at.Uploads {
		q.Op = metadata.QueryUploads
	}
	if p.at.Seq != 0 || !p.at.Upload.IsZero() {
		// Unlike a version ID, a sequence number keeps its place after a null version is removed.
		q.After = string(p.at.Key)
		q.Target.Seq = p.at.Seq
		q.AfterUpload = p.at.Upload
	}
	a, err := s.w.bucketQuery(ctx, b.status.Bucket, q)
	if err != nil {
		return false, err
	}
	for i := range a.Versions {
		p.addVersion(&a.Versions[i])
	}
	for i := range a.Uploads {
		p.addUpload(&a.Uploads[i])
	}
	return a.Truncated || p.skipTo(prefixes[1:]), nil
}

// expire sends expirations in batches.
func (s *bucketScanner) expire(ctx context.Context, b *bucketTask, all []metadata.Expiration) error {
	for len(all) > 0 {
		began := time.Now()
		v, err := s.w.deletionView(ctx)
		if err != nil {
			return err
		}
		if all, err = s.withoutUnreplicated(ctx, v, b, all); err != nil || len(all) == 0 {
			return err
		}
		batch := all[:min(len(all), metadata.MaxExpirations)]
		res, err := s.w.bucketCommand(ctx, b.status.Bucket, &metadata.Command{Op: metadata.OpExpire, LifecycleID: b.status.LifecycleID, Expirations: batch})
		if err != nil {
			return err
		}
		if len(res.Live) == 0 || len(res.Live) > len(batch) {
			return oerr.Errorf("repair.lifecycle", oerr.Internal, "got %d results for %d expirations", len(res.Live), len(batch))
		}
		for i, skipped := range res.Live {
			if !skipped {
				s.w.expiries.done[batch[i].Kind].Add(1)
			}
		}
		if slices.Contains(res.Live, false) {
			s.expiring += time.Since(began)
		}
		all = all[len(res.Live):] // apply stops early after many blobs
	}
	return nil
}

// withoutUnreplicated leaves out the versions under a replication rule whose state is outdated. Apply
// skips other pending versions itself, but cannot know of a recovery or of a target's new address.
func (s *bucketScanner) withoutUnreplicated(ctx context.Context, v *cluster.View, b *bucketTask, all []metadata.Expiration) ([]metadata.Expiration, error) {
	// QueryReplication would read every retry row.
	a, err := s.w.bucketQuery(ctx, b.status.Bucket, &metadata.Query{Op: metadata.QueryRetries, Max: 1})
	if err != nil || a.Replication == nil {
		return all, err
	}
	state := &a.Replication.State
	if t := v.Targets[state.Rule.Target]; t != nil && !state.Outdated(t.Incarnation, v.RecoveryTime()) {
		return all, nil
	}
	return slices.DeleteFunc(all, func(e metadata.Expiration) bool {
		_, selected := state.Rule.Match(e.Key)
		return selected && e.Kind != metadata.ExpireUpload
	}), nil
}

// lifecyclePage turns the rows of one page into expirations.
type lifecyclePage struct {
	schedule *lifecycle.Schedule
	now      int64
	at       lifecyclePosition
	expired  []metadata.Expiration
}

// prefixes returns those that the pass has not finished, of versions or of uploads.
func (p *lifecyclePage) prefixes() []string {
	all, key := p.schedule.VersionPrefixes, string(p.at.Key)
	if p.at.Uploads {
		all = p.schedule.UploadPrefixes
	}
	i, _ := slices.BinarySearch(all, key)
	if i > 0 && strings.HasPrefix(key, all[i-1]) {
		i--
	}
	return all[i:]
}

// skipTo moves to the first of the remaining prefixes, or from the versions to the uploads. It returns false at the end.
func (p *lifecyclePage) skipTo(remaining []string) bool {
	p.finishKey()
	p.at = lifecyclePosition{Rules: p.at.Rules, Uploads: p.at.Uploads}
	if len(remaining) == 0 && !p.at.Uploads {
		p.at.Uploads, remaining = true, p.schedule.UploadPrefixes
	}
	if len(remaining) > 0 {
		p.at.Key = []byte(remaining[0])
	}
	return len(remaining) > 0
}

// addVersion decides about the next version. A key's versions arrive newest first.
func (p *lifecyclePage) addVersion(e *metadata.VersionEntry) {
	if e.Key != string(p.at.Key) {
		p.finishKey()
		p.at.Key, p.at.Kept = []byte(e.Key), 0
	}
	p.at.Seq = e.Seq
	v := lifecycle.Version{Key: e.Key, Size: e.Size, Tags: e.Tags, DeleteMarker: e.DeleteMarker}
	switch {
	case e.Latest:
		p.at.Kept = 0
		// A lock does not matter here: buckets with locks have versioning, so this only adds a delete marker.
		if expiry := p.schedule.Current(v, e.ModTime); !e.DeleteMarker && expiry.Reached(p.now) {
			p.expired = append(p.expired, expirationOf(metadata.ExpireCurrent, e, expiry))
		}
	case p.at.Kept > 0 && !e.Lock.Protects(p.now, false):
		if expiry := p.schedule.Noncurrent(v, p.at.Oldest.Created, p.at.Kept-1); expiry.Reached(p.now) {
			x := expirationOf(metadata.ExpireNoncurrent, e, expiry)
			x.KeepNewer, x.Successor = expiry.KeepNewer(), p.at.Oldest.Seq
			p.expired = append(p.expired, x)
			return
		}
	}
	p.at.Kept++
	p.at.Oldest = keptVersion{ID: e.Version, Seq: e.Seq, Created: e.ModTime, LatestMarker: e.Latest && e.DeleteMarker}
}

func expirationOf(kind metadata.ExpiryKind, e *metadata.VersionEntry, expiry lifecycle.Expiry) metadata.Expiration {
	return metadata.Expiration{Kind: kind, Key: e.Key, ID: e.Version, Seq: e.Seq, Due: expiry.Due, Tags: metadata.TagsHash(e.Tags)}
}

// finishKey decides about a delete marker that is all that remains of the last key.
func (p *lifecyclePage) finishKey() {
	marker := p.at.Oldest
	if p.at.Kept != 1 || !marker.LatestMarker {
		return
	}
	e := &metadata.VersionEntry{Key: string(p.at.Key), Version: marker.ID, Seq: marker.Seq}
	if expiry := p.schedule.Current(lifecycle.Version{Key: e.Key, DeleteMarker: true}, marker.Created); expiry.Reached(p.now) {
		p.expired = append(p.expired, expirationOf(metadata.ExpireMarker, e, expiry))
	}
}

func (p *lifecyclePage) addUpload(u *metadata.Upload) {
	p.at.Key, p.at.Upload = []byte(u.Key), u.ID
	if expiry := p.schedule.Upload(u.Key, u.Created); expiry.Reached(p.now) {
		p.expired = append(p.expired, metadata.Expiration{Kind: metadata.ExpireUpload, Key: u.Key, ID: u.ID, Due: expiry.Due})
	}
}
