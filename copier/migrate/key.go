package migrate

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"objstore/copier"
)

const maxRounds = 4 // of planning a key that changes meanwhile

// keySync brings one key up to date.
//
// A write whose response is lost may still take effect, even after this process was killed. Three
// rules keep it from adding a version twice. A write is never simply repeated: the key is listed
// and planned again. Each write is conditional on the version below it. And because that condition
// is an ETag, which versions can share, a copy is locked only after a listing has shown it in its
// place, so that a second copy can always be removed.
type keySync struct {
	*bucketSync
	transfer *copier.Transfer
	pair     pair
	key      string
	known    map[string]*local            // by origin of the local version
	wrote    map[string]copier.Attributes // by stamp.attempt: the originals' attributes
	copied   int64
	blocked  bool         // a version that failed has newer ones
	done     atomic.Int64 // the work that already counts as progress
}

func (b *bucketSync) newKeySync(p pair) *keySync {
	k := &keySync{bucketSync: b, pair: p, key: p.key, known: map[string]*local{}, wrote: map[string]copier.Attributes{}}
	k.transfer = k.newTransfer()
	return k
}

func (k *keySync) note(level Level, text string) { k.log.note(level, k.name+"/"+k.key, text) }

func (k *keySync) advance(workBytes int64) {
	k.done.Add(workBytes)
	k.progress.done.Add(workBytes)
}

func (k *keySync) run(ctx context.Context) error {
	listed := k.pair.src != nil
	for round := 1; ; round++ {
		err := copier.WithRetries(ctx, func() (err error) {
			if k.pair.unsure {
				if k.pair.src, err = k.lookupSource(ctx); err != nil {
					return err
				}
				if !listed && !k.pair.hidden && k.pair.src != nil {
					return nil // it is listed elsewhere, hidden or new
				}
				if k.pair.dst, err = k.dst.Lookup(ctx, k.key); err != nil {
					return err
				}
			}
			k.pair.unsure = true
			if listed && k.pair.src == nil {
				k.note(Skipped, "listed by the source, but no longer found there")
			}
			return k.sync(ctx)
		})
		if copier.Outdated(err) && round < maxRounds {
			continue
		}
		if copier.Response(err).Code == "BadDigest" {
			return errors.New("the source's bytes do not match its ETag or checksum; check the object there")
		}
		return err
	}
}

func (k *keySync) lookupSource(ctx context.Context) ([]copier.Version, error) {
	versions, err := k.src.Lookup(ctx, k.key)
	if err != nil || versions != nil || k.search == nil {
		return k.selected(versions), err
	}
	if versions, err = k.search.lookup(ctx, k.key); versions != nil {
		err = k.search.found(k.key)
	}
	return k.selected(versions), err
}

func (k *keySync) sync(ctx context.Context) error {
	p, err := k.plan(ctx)
	if err != nil {
		return err
	}
	if err := k.checkConflicts(&p); err != nil {
		return err
	}
	if k.mayDestroy(&p) {
		if err := k.confirmSource(ctx); err != nil {
			return err
		}
	}
	if len(p.missing) > 0 {
		if err := k.append(ctx, p.missing); err != nil {
			return err
		}
		// With one version the condition was exact, and the response has confirmed the copy.
		if (!k.Verify && !k.dst.Locking && len(k.pair.src) == 1 && k.pair.dst == nil) ||
			(k.DryRun && !k.dst.Versioned) {
			return nil
		}
		if !k.DryRun {
			if k.pair.dst, err = k.dst.Lookup(ctx, k.key); err != nil {
				return err
			}
			if p, err = k.plan(ctx); err != nil {
				return err
			}
			if len(p.missing) > 0 {
				return copier.ErrChanged
			}
		}
	}
	k.noteTimes(p.matched)
	for _, l := range p.matched {
		if err := k.syncAttributes(ctx, l); err != nil {
			return err
		}
	}
	if err := k.removeSurplus(ctx, &p); err != nil {
		return err
	}
	planned := int64(len(p.matched) + len(p.missing))
	k.log.add(Counts{Present: max(0, planned-k.copied)})
	return nil
}

// plan reads the stamps here, and compares each copy with its original.
func (k *keySync) plan(ctx context.Context) (p plan, err error) {
	dst := make([]*local, len(k.pair.dst))
	for i, v := range k.pair.dst {
		if dst[i], err = k.inspect(ctx, v); err != nil {
			return p, err
		}
	}
	k.pair.src = k.withoutExpired(k.pair.src, dst)
	for {
		p = k.makePlan(k.pair.src, dst)
		for i, l := range p.matched {
			if err := k.compare(ctx, k.pair.src[i], l); err != nil {
				return p, err
			}
		}
		if !slices.ContainsFunc(p.matched, func(l *local) bool { return l.differs }) {
			return p, nil
		}
	}
}

func (k *keySync) inspect(ctx context.Context, v copier.Version) (*local, error) {
	// Without versioning, a copy and its replacement can have the same time and ETag.
	if l := k.known[v.Origin()]; l != nil && v.ID != "" {
		return l, nil
	}
	l := &local{Version: v, checked: v.Marker}
	if !v.Marker {
		err := k.dst.ReadStamp(ctx, k.key, &l.Inspected)
		if errors.Is(err, copier.ErrCustomerKey) {
			k.known[v.Origin()] = l // a user wrote it
			return l, nil
		}
		if err == nil {
			l.Attrs, err = k.dst.Attributes(ctx, k.dst.At(k.key, v), l.AttributeHeaders, false)
		}
		if err != nil {
			return nil, err
		}
		l.otherSource = l.Stamped() && l.Stamp.Source != k.record[idField]
		l.original, l.written = k.wrote[l.Stamp.Attempt]
		l.checked = l.written && !k.Verify
	}
	k.known[v.Origin()] = l
	return l, nil
}

// compare checks a copy's headers and, if asked, its bytes.
func (k *keySync) compare(ctx context.Context, v copier.Version, l *local) error {
	if l.checked {
		return nil
	}
	h, err := k.src.Head(ctx, k.src.At(k.key, v), 0)
	if err != nil {
		return err
	}
	o, err := k.transfer.Describe(ctx, v, h)
	if err != nil {
		return err
	}
	k.limitAttributes(o)
	same := l.Size == v.Size && l.Headers == copier.HeadersDigest(h)
	exposed := o.Encrypted() && l.Encryption.Algorithm == "" && !k.IgnoreEncryption
	if exposed && k.Overwrite && k.protection(l) == "" && !l.otherSource {
		same = false
	}
	if same && k.Verify {
		if same, err = k.transfer.SameBytes(ctx, o, l.Version); err != nil {
			return err
		}
		if same {
			k.log.add(Counts{Verified: 1})
		}
	}
	if same && !l.written {
		k.noteChanges(o, l.ETag, l.Encryption)
	}
	if !l.written {
		k.advance(versionWorkBytes)
	}
	l.original = o.Attrs
	l.checked = true
	l.differs = !same
	return nil
}

// checkConflicts refuses to add versions that would hide a user's, or end up out of order.
func (k *keySync) checkConflicts(p *plan) error {
	if len(p.missing) == 0 {
		return nil
	}
	for _, l := range p.misplaced {
		if reason := k.protection(l); reason != "" {
			return copier.Permanentf("its history here differs from the source's; %s", reason)
		}
	}
	switch {
	case slices.ContainsFunc(p.foreign, fromOtherSource):
		return copier.Permanentf("another source's object has this key here, and no flag replaces it; " +
			"copy into another folder with --to, leave the key out with --exclude, or delete it here")
	case k.Overwrite:
	case slices.ContainsFunc(p.misplaced, func(l *local) bool { return l.differs }):
		return copier.Permanentf("the bytes or metadata here differ from the source's; " +
			"--overwrite replaces them with the source's, and --exclude keeps them")
	case p.foreign != nil:
		return copier.Permanentf("it was written or deleted here; --overwrite discards that permanently, and --exclude keeps it")
	case !k.dst.Versioned && !k.Delete && slices.ContainsFunc(p.stale, (*local).Retagged):
		return copier.Permanentf("it was replaced at the source, but its tags may have been changed here; " +
			"--delete replaces the copy and its tags")
	case p.misplaced != nil:
		return copier.Permanentf("an older version is missing here; --overwrite copies the history again, in place of the one here")
	}
	return nil
}

// append adds versions in order. It stops at the first failure, because a gap cannot be filled.
func (k *keySync) append(ctx context.Context, missing []copier.Version) (err error) {
	var current string // the ETag here; empty if the key is absent or deleted
	if n := len(k.pair.dst); n > 0 {
		current = k.pair.dst[n-1].ETag
	}
	for i, v := range missing {
		done := Counts{Markers: 1}
		if v.Marker {
			current, err = "", k.transfer.CopyMarker(ctx, v, current)
		} else {
			done = Counts{Versions: 1, Bytes: v.Size}
			current, err = k.copy(ctx, v, missing[i+1:], current)
		}
		k.blocked = err != nil && i < len(missing)-1
		if err != nil {
			return err
		}
		k.log.add(done)
		k.advance(versionWorkBytes)
		k.copied++
	}
	return nil
}
