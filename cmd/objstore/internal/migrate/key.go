package migrate

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
)

const maxRounds = 4 // of planning a key that changes meanwhile

var errChanged = permanentf("it changed while it was copied; run the command again")

// keySync brings one key up to date.
//
// A write whose response is lost may still take effect, even after this process was killed. Three
// rules keep it from adding a version twice. A write is never simply repeated: the key is listed
// and planned again. Each write is conditional on the version below it. And because that condition
// is an ETag, which versions can share, a copy is locked only after a listing has shown it in its
// place, so that a second copy can always be removed.
type keySync struct {
	*bucketSync
	pair    pair
	key     string
	known   map[string]*local     // by origin of the local version
	wrote   map[string]attributes // by stamp.attempt: the originals' attributes
	copied  int64
	blocked bool         // a version that failed has newer ones
	done    atomic.Int64 // the work that already counts as progress
}

func (b *bucketSync) newKeySync(p pair) *keySync {
	return &keySync{bucketSync: b, pair: p, key: p.key, known: map[string]*local{}, wrote: map[string]attributes{}}
}

func (k *keySync) note(level Level, text string) { k.log.note(level, k.name+"/"+k.key, text) }

func (k *keySync) advance(workBytes int64) {
	k.done.Add(workBytes)
	k.progress.done.Add(workBytes)
}

func (k *keySync) run(ctx context.Context) error {
	listed := k.pair.src != nil
	for round := 1; ; round++ {
		err := withRetries(ctx, func() (err error) {
			if k.pair.unsure {
				if k.pair.src, err = k.lookupSource(ctx); err != nil {
					return err
				}
				if !listed && !k.pair.hidden && k.pair.src != nil {
					return nil // it is listed elsewhere, hidden or new
				}
				if k.pair.dst, err = k.dst.lookup(ctx, k.key); err != nil {
					return err
				}
			}
			k.pair.unsure = true
			if listed && k.pair.src == nil {
				k.note(Skipped, "listed by the source, but no longer found there")
			}
			return k.sync(ctx)
		})
		r := response(err)
		again := errors.Is(err, errChanged) || r.Code == "BadDigest" ||
			r.StatusCode == http.StatusPreconditionFailed || r.StatusCode == http.StatusNotFound
		if again && round < maxRounds {
			continue
		}
		if r.Code == "BadDigest" {
			return errors.New("the source's bytes do not match its ETag or checksum; check the object there")
		}
		return err
	}
}

func (k *keySync) lookupSource(ctx context.Context) ([]version, error) {
	versions, err := k.src.lookup(ctx, k.key)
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
		if !k.Verify && !k.dst.locking && len(k.pair.src) == 1 && k.pair.dst == nil ||
			k.DryRun && !k.dst.versioned {
			return nil
		}
		if !k.DryRun {
			if k.pair.dst, err = k.dst.lookup(ctx, k.key); err != nil {
				return err
			}
			if p, err = k.plan(ctx); err != nil {
				return err
			}
			if len(p.missing) > 0 {
				return errChanged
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

func (k *keySync) inspect(ctx context.Context, v version) (*local, error) {
	// Without versioning, a copy and its replacement can have the same time and ETag.
	if l := k.known[v.origin()]; l != nil && v.id != "" {
		return l, nil
	}
	l := &local{version: v, checked: v.marker}
	if !v.marker {
		h, err := k.dst.head(ctx, k.dst.at(k.key, v), 0)
		if errors.Is(err, errCustomerKey) {
			k.known[v.origin()] = l // a user wrote it
			return l, nil
		}
		if err != nil {
			return nil, err
		}
		if etagOf(h) != v.etag {
			return nil, errChanged
		}
		if l.attrs, err = k.dst.attributes(ctx, k.dst.at(k.key, v), h, false); err != nil {
			return nil, err
		}
		content := v.etag
		if l.encryption = encryptionOf(h); l.encryption.opaque() {
			content = checksumOf(h).value
		}
		l.stamp, l.headers = parseStamp(h.Get(stampHeader), k.dst.bucket, k.dst.stored(k.key), content), headersDigest(h)
		l.otherSource = l.stamped() && l.stamp.source != k.record[idField]
		l.original, l.written = k.wrote[l.stamp.attempt]
		l.checked = l.written && !k.Verify
	}
	k.known[v.origin()] = l
	return l, nil
}

// compare checks a copy's headers and, if asked, its bytes.
func (k *keySync) compare(ctx context.Context, v version, l *local) error {
	if l.checked {
		return nil
	}
	h, err := k.src.head(ctx, k.src.at(k.key, v), 0)
	if err != nil {
		return err
	}
	o, err := k.describe(ctx, v, h)
	if err != nil {
		return err
	}
	same := l.size == v.size && l.headers == headersDigest(h)
	exposed := o.encrypted() && l.encryption.algorithm == "" && !k.IgnoreEncryption
	if exposed && k.Overwrite && k.protection(l) == "" && !l.otherSource {
		same = false
	}
	if same && k.Verify {
		if same, err = k.sameBytes(ctx, o, l); err != nil {
			return err
		}
	}
	if same && !l.written {
		k.noteChanges(o, l.etag, l.encryption)
	}
	if !l.written {
		k.advance(versionWorkBytes)
	}
	l.original, l.checked, l.differs = o.attrs, true, !same
	return nil
}

// checkConflicts refuses to add versions that would hide a user's, or end up out of order.
func (k *keySync) checkConflicts(p *plan) error {
	if len(p.missing) == 0 {
		return nil
	}
	for _, l := range p.misplaced {
		if reason := k.protection(l); reason != "" {
			return permanentf("its history here differs from the source's; %s", reason)
		}
	}
	switch {
	case slices.ContainsFunc(p.foreign, fromOtherSource):
		return permanentf("another source's object has this key here, and no flag replaces it; " +
			"copy into another folder with --to, leave the key out with --exclude, or delete it here")
	case k.Overwrite:
	case slices.ContainsFunc(p.misplaced, func(l *local) bool { return l.differs }):
		return permanentf("the bytes or metadata here differ from the source's; " +
			"--overwrite replaces them with the source's, and --exclude keeps them")
	case p.foreign != nil:
		return permanentf("it was written or deleted here; --overwrite discards that permanently, and --exclude keeps it")
	case !k.dst.versioned && !k.Delete && slices.ContainsFunc(p.stale, (*local).retagged):
		return permanentf("it was replaced at the source, but its tags may have been changed here; " +
			"--delete replaces the copy and its tags")
	case p.misplaced != nil:
		return permanentf("an older version is missing here; --overwrite copies the history again, in place of the one here")
	}
	return nil
}

// append adds versions in order. It stops at the first failure, because a gap cannot be filled.
func (k *keySync) append(ctx context.Context, missing []version) (err error) {
	var current string // the ETag here; empty if the key is absent or deleted
	if n := len(k.pair.dst); n > 0 {
		current = k.pair.dst[n-1].etag
	}
	for i, v := range missing {
		done := Counts{Markers: 1}
		if v.marker {
			h := http.Header{}
			if current != "" {
				h = condition(current)
			}
			current, err = "", k.delete(ctx, version{}, k.stateTime(h, v))
		} else {
			done = Counts{Versions: 1, Bytes: v.size}
			current, err = k.copy(ctx, v, missing[i+1:], current)
		}
		if k.blocked = err != nil && i < len(missing)-1; err != nil {
			return err
		}
		k.log.add(done)
		k.advance(versionWorkBytes)
		k.copied++
	}
	return nil
}
