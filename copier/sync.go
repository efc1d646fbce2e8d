package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"objstore/internal/edge/bucketid"
)

const (
	maxRounds    = 4  // of planning a key that changes meanwhile
	firstEntries = 16 // of a history, which are enough for most plans
	maxEntries   = 100_000

	// maxBlindBytes is the largest body that is sent without a look at the destination.
	maxBlindBytes = 1 << 20
)

// keySync is one call of Sync.
//
// A write whose response is lost, or that an old leader sent, can take effect at any time. So no
// write is repeated without a new plan, and each is conditional on the ETag below it. Versions can
// share an ETag, so a listing then confirms the copy's place. A duplicate is removed or, if it is
// locked, covered.
type keySync struct {
	Request
	*settings
	replicator *Replicator
	transfer   *Transfer
	result     Result
	copying    string  // ID of the version that append has reached
	copied     Version // its copy, once that is written
}

func (k *keySync) run(ctx context.Context) error {
	limit := firstEntries
	for round := 1; ; {
		err := k.attempt(ctx, limit)
		k.Fresh, k.History = false, nil
		switch cut := errors.Is(err, errCut); {
		case cut && limit == firstEntries:
			limit = pageEntries
		case cut && limit == pageEntries:
			if err := k.replicator.longHistory.Acquire(ctx, 1); err != nil {
				return err
			}
			defer k.replicator.longHistory.Release(1)
			limit = maxEntries
		case cut:
			return Permanentf("it has %d or more versions in one of the stores; remove old ones", maxEntries)
		case Outdated(err) && round < maxRounds:
			round++
		case errors.Is(err, ErrChanged):
			return Permanentf("it kept changing while it was copied")
		default:
			return err
		}
	}
}

// attempt plans with the newest limit entries of each history, and carries the plan out.
func (k *keySync) attempt(ctx context.Context, limit int) (err error) {
	k.result.Skipped = nil
	k.result.Owed = nil
	k.result.OwesNewer = false
	k.copied = Version{}
	last := k.replicator.tails.take(k.Key)
	h, err := k.listSource(ctx, limit)
	if err != nil || isProbe(k.Key, h.src) {
		return err
	}
	switch next := k.afterTail(h, last); {
	case len(next) == 0:
		err = k.compare(ctx, h, limit)
	case k.OnlyNew:
		k.replicator.tails.put(k.Key, last)
		return ErrOverwrites
	default:
		k.Fresh = false
		err = k.append(ctx, next, last.copied)
	}
	if err == nil {
		k.saveTail(h)
	}
	return err
}

// compare adds the destination's history, unless the key is fresh, and copies what it lacks.
func (k *keySync) compare(ctx context.Context, h *histories, limit int) (err error) {
	if k.Fresh, err = k.isFresh(ctx, h); err != nil {
		return err
	}
	// A Full request is fresh by a listing. A write alone would not notice a marker.
	if !k.Fresh || (!k.Full && (h.mutual || h.src[0].Size > maxBlindBytes)) {
		if h.dst, h.dstCut, err = k.list(ctx, &k.dst, limit); err != nil {
			return err
		}
	}
	if k.Fresh = k.Fresh && h.dst == nil; k.Fresh {
		return k.append(ctx, h.src[:1], Version{})
	}
	newest := top(h.src)
	if h.dst == nil && h.src != nil {
		if err := k.checkUnlisted(ctx); err != nil {
			return err
		}
	}
	if k.minioFolder() {
		return k.syncFolder(ctx, h)
	}
	if !k.Markers {
		h.dropMarkers()
	} else if !k.addsMarker(Version{}) {
		h.src = slices.CompactFunc(h.src, func(a, b *entry) bool { return a.Marker && b.Marker })
	}
	if err := k.survey(ctx, h); err != nil {
		return err
	}
	p := h.makePlan(k.rules.SourceID)
	if err := k.planKept(ctx, h, &p); err != nil {
		return err
	}
	if p.covers {
		if err := k.checkSource(ctx, newest); err != nil {
			return err
		}
	}
	return k.carryOut(ctx, h, p)
}

// listSource returns histories without the destination's.
func (k *keySync) listSource(ctx context.Context, limit int) (h *histories, err error) {
	h = &histories{src: newEntries(k.History), evidence: evidence{Request: k.Request, peer: k.peer, keepTimes: k.rules.KeepTimes,
		mutual: k.peer.Destination != "" && strings.HasPrefix(k.peer.Destination, bucketid.Of(k.replicator.cfg.Owner))}}
	if h.src == nil {
		h.src, h.srcCut, err = k.list(ctx, &k.src, limit)
	}
	if err == nil && h.srcCut && k.due(h.src) < 2 { // a marker needs the version below it
		err = errCut
	}
	for i := 0; i < len(h.src) && err == nil && k.IsReplica != nil; i++ {
		s := h.src[i]
		s.replica, err = k.IsReplica(s.ID)
		s.local = !s.replica
	}
	return h, err
}

// isFresh reports whether the key's first version is all that is due, and needs no comparison.
func (k *keySync) isFresh(ctx context.Context, h *histories) (bool, error) {
	if !k.Fresh || k.Removed != nil || k.due(h.src) != 1 || h.src[0].Marker || k.minioFolder() ||
		slices.ContainsFunc(h.src[1:], func(s *entry) bool { return s.replica }) {
		return false, nil
	}
	if !h.src[0].replica {
		return true, nil
	}
	err := k.readHeaders(ctx, &k.src, h.src[0])
	return !h.cameFromDestination(h.src[0]), err
}

// checkSource returns ErrChanged unless the source's newest entry is still this one, which may be nil.
// Otherwise a deposed leader would take its successor's copy for that of a deleted version.
func (k *keySync) checkSource(ctx context.Context, newest *entry) error {
	now, _, err := k.list(ctx, &k.src, 2)
	if s := top(now); err == nil && s != newest && (s == nil || newest == nil || s.ID != newest.ID) {
		return ErrChanged
	}
	return err
}

func (k *keySync) carryOut(ctx context.Context, h *histories, p plan) (err error) {
	if k.OnlyNew && p.missing != nil && serves(top(h.dst)) {
		return ErrOverwrites
	}
	k.result.Skipped = p.skipped
	if err := k.removeDuplicates(ctx, p.duplicates); err != nil {
		return err
	}
	var top Version
	var refused error // of an older version's tags or lock, which must not hold back new data
	var owed []string
	for _, d := range h.dst {
		top = d.Version
		if d == p.expired {
			continue
		}
		err := k.syncAttributes(ctx, d)
		if Transient(err) {
			return err
		}
		refused = cmp.Or(refused, err)
		if err != nil && d.peer != nil {
			owed = append(owed, d.peer.ID)
		}
	}
	if p.conflict != nil {
		return p.conflict
	}
	// If versioning has been suspended since the settings were read, a write replaces a null version.
	if p.missing != nil && slices.ContainsFunc(h.dst, (*entry).Null) {
		if _, err := loadDestination(ctx, k.dst.Store, k.dst.Bucket); err != nil {
			return unavailable(err)
		}
	}
	k.transfer.WriteRules = k.rules
	if p.covers && serves(p.missing[0]) { // with the present time, so that caches see a change
		k.transfer.SourceID += recopySuffix
		k.transfer.KeepTimes = false
	}
	if err = k.append(ctx, p.missing, top); err != nil {
		owed = append(owed, k.copying)
	}
	if k.Full {
		k.result.Owed, k.result.OwesNewer = owed, err != nil
	}
	return cmp.Or(err, refused)
}

func newEntries(versions []Version) (entries []*entry) {
	for _, v := range versions {
		entries = append(entries, &entry{Inspected: Inspected{Version: v}})
	}
	return entries
}

func (k *keySync) list(ctx context.Context, b *Bucket, limit int) (_ []*entry, cut bool, err error) {
	versions, err := b.newest(ctx, k.Key, limit, min(limit, pageEntries))
	if b == &k.src && Transient(err) {
		err = unavailable(err)
	}
	return newEntries(versions), len(versions) == limit, err
}

func (k *keySync) readHeaders(ctx context.Context, b *Bucket, e *entry) error {
	err := b.ReadStamp(ctx, k.Key, &e.Inspected)
	if e.customerKey = errors.Is(err, ErrCustomerKey); e.customerKey {
		return nil
	}
	return err
}

func (k *keySync) survey(ctx context.Context, h *histories) error {
	v := survey{histories: h, readHeaders: func(e *entry, source bool) error {
		if source {
			return k.readHeaders(ctx, &k.src, e)
		}
		return k.readHeaders(ctx, &k.dst, e)
	}}
	releases := false // a hold must end on each copy of its version
	for _, locks := range k.Unlocks {
		releases = releases || locks&LegalHold != 0
	}
	if k.Full || releases {
		return v.all()
	}
	return v.changes(slices.Concat(k.Changed, k.Relayed))
}

// removeDuplicates returns ErrChanged if it has removed any.
func (k *keySync) removeDuplicates(ctx context.Context, duplicates []*entry) (err error) {
	var changed error
	for _, d := range duplicates {
		if d.Attrs, err = k.dst.Attributes(ctx, k.dst.At(k.Key, d.Version), d.AttributeHeaders, false); err != nil {
			return err
		}
		if d.Attrs.Hold || (d.Attrs.Mode != "" && !d.Attrs.Placeholder()) {
			continue
		}
		if err := k.transfer.Remove(ctx, &d.Inspected); err != nil {
			return fmt.Errorf("remove the duplicate %s: %w", d.ID, needs(err, "s3:DeleteObjectVersion"))
		}
		k.result.Removed++
		changed = ErrChanged
	}
	return changed
}

// append copies versions in order, on top of the destination's newest entry, which may be zero.
func (k *keySync) append(ctx context.Context, missing []*entry, top Version) error {
	for _, s := range missing {
		k.copying, k.transfer.below = s.ID, top.Modified
		k.copied = Version{}
		if s.Marker && !k.addsMarker(top) {
			continue
		}
		err := k.write(ctx, s.Version, top.ETag)
		if errors.Is(err, ErrCustomerKey) {
			k.result.Skipped = append(k.result.Skipped, Skip{s.ID, skipCustomerKey})
			continue
		}
		if err != nil {
			return err
		}
		written := Version{ID: k.transfer.committed.Get(versionHeader)}
		if written.Null() && !k.minioFolder() {
			k.replicator.settings.Store(nil)
			return unavailable(errUnversioned)
		}
		if k.Fresh {
			k.copied = Version{ID: written.ID, ETag: ETagOf(k.transfer.committed), Modified: s.Modified}
			return nil
		}
		below := top
		if top, err = k.confirm(ctx, below); err != nil {
			if s.Marker {
				err = cmp.Or(k.withdrawMarker(ctx, written, below), err)
			}
			return err
		}
		k.copied = top
	}
	return nil
}

// write adds one version or marker.
func (k *keySync) write(ctx context.Context, v Version, current string) error {
	if v.Marker {
		err := k.transfer.CopyMarker(ctx, v, current)
		if err == nil {
			k.result.Markers++
		}
		return err
	}
	_, _, err := k.transfer.Copy(ctx, v, current, func(o *Original) error {
		if !k.dst.Locking && k.retainedAsReplica(v, stampOf(o.Header.Get(StampHeader)), o.Attrs) {
			o.Attrs = o.Attrs.withRetention(Attributes{})
		}
		return k.admit(ctx, o)
	})
	if err == nil {
		k.result.Versions++
		k.result.Bytes += v.Size
	}
	return err
}

// confirm returns the destination's newest entry, if that is the only one above below.
func (k *keySync) confirm(ctx context.Context, below Version) (Version, error) {
	versions, err := k.dst.newest(ctx, k.Key, 2, 2)
	switch n := len(versions); {
	case err != nil:
		return Version{}, err
	case n == 0:
		return Version{}, errUnlisted
	case versions[n-1].ID == below.ID:
		return Version{}, Permanentf("the destination accepted a copy, but does not list it as the newest version")
	case n == 1 && below.ID == "", n == 2 && versions[0].ID == below.ID:
		return versions[n-1], nil
	}
	return Version{}, ErrChanged
}

// withdrawMarker removes a new marker if it hides another version than the planned one. S3 has no
// condition for a deletion that requires the key to be absent, so a user's write can come first.
func (k *keySync) withdrawMarker(ctx context.Context, marker, planned Version) error {
	return k.dst.retryBriefly(ctx, func() error { // a later attempt would not know the marker
		versions, err := k.dst.newest(ctx, k.Key, firstEntries, firstEntries)
		i := slices.IndexFunc(versions, func(v Version) bool { return v.Marker && v.ID == marker.ID })
		if i < 1 || versions[i-1].Marker || versions[i-1].ID == planned.ID {
			return err
		}
		if err := k.transfer.Remove(ctx, &Inspected{Version: marker}); err != nil {
			return fmt.Errorf("remove the delete marker %s, which hides a version written at the destination: %w",
				marker.ID, needs(err, "s3:DeleteObjectVersion"))
		}
		k.result.Markers--
		return nil
	})
}
