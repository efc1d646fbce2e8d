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
	pair   pair
	key    string
	known  map[string]*local     // by origin of the local version
	wrote  map[string]attributes // by stamp.attempt: the originals' attributes
	copied int64
	done   atomic.Int64 // the work that already counts as progress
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
		return versions, err
	}
	if versions, err = k.search.lookup(ctx, k.key); versions != nil {
		err = k.search.found(k.key)
	}
	return versions, err
}

func (k *keySync) sync(ctx context.Context) error {
	p, err := k.plan(ctx)
	if err != nil {
		return err
	}
	if err := k.checkConflicts(&p); err != nil {
		return err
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
	for {
		p = makePlan(k.pair.src, dst)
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
	if l := k.known[v.origin()]; l != nil {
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
		l.stamp, l.headers = parseStamp(h.Get(stampHeader), k.name, k.key, content), headersDigest(h)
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
	if exposed && k.Overwrite && !l.attrs.irremovable() {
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
	differs := func(l *local) bool { return l.differs }
	switch {
	case len(p.missing) == 0:
	case slices.ContainsFunc(p.misplaced, func(l *local) bool { return l.attrs.irremovable() }):
		return permanentf("its history here differs from the source's, and is locked")
	case k.Overwrite:
	case slices.ContainsFunc(p.misplaced, differs):
		return permanentf("the bytes or metadata here differ from the source's; --overwrite replaces them")
	case p.foreign != nil:
		return permanentf("it was written or deleted here; --overwrite replaces that with the source's")
	case p.misplaced != nil:
		return permanentf("an older version is missing here; --overwrite copies the history again")
	}
	return nil
}

// append adds versions in order. It stops at the first failure, because a gap cannot be filled.
func (k *keySync) append(ctx context.Context, missing []version) (err error) {
	var current string // the ETag here; empty if the key is absent or deleted
	if n := len(k.pair.dst); n > 0 {
		current = k.pair.dst[n-1].etag
	}
	for _, v := range missing {
		done := Counts{Markers: 1}
		if v.marker {
			current, err = "", k.delete(ctx, version{etag: current})
		} else {
			done = Counts{Versions: 1, Bytes: v.size}
			current, err = k.copy(ctx, v, current)
		}
		if err != nil {
			return err
		}
		k.log.add(done)
		k.advance(versionWorkBytes)
		k.copied++
	}
	return nil
}

// delete removes a version by its ID. Without one it deletes the key, if that has v's ETag.
func (k *keySync) delete(ctx context.Context, v version) error {
	if k.DryRun {
		return nil
	}
	a, h := k.dst.at(k.key, v), http.Header{}
	if v.id == "" && v.etag != "" {
		h = condition(v.etag)
	} else if v.id != "" && k.dst.locking {
		h.Set(bypassHeader, "true")
	}
	_, _, err := k.dst.send(ctx, request{method: http.MethodDelete, to: a, query: a.query(""), header: h})
	return err
}

// removeSurplus runs after all the source's versions are here, so a kill cannot lose one.
func (k *keySync) removeSurplus(ctx context.Context, p *plan) error {
	remove := p.redundant
	switch others := slices.Concat(p.misplaced, p.foreign); {
	case len(others) == 0:
	case len(k.pair.src) == 0:
		k.note(Changed, "exists only here, and is kept")
	case k.Overwrite:
		remove = append(remove, others...)
	default:
		k.note(Skipped, "has versions or delete markers that the source lacks; --overwrite removes them")
	}
	if k.Delete {
		for _, l := range p.stale {
			if err := k.confirmRemoved(ctx, l); err != nil {
				return err
			}
		}
		remove = append(remove, p.stale...)
	} else if p.stale != nil {
		k.note(Skipped, "removed at the source, but still here; --delete removes it")
	}
	for _, l := range remove {
		lockedHere := l.attrs.mode != "" && !l.attrs.placeholder() && l.attrs.digest() != l.stamp.attributes
		if l.attrs.irremovable() || lockedHere && !k.Overwrite {
			k.note(Skipped, "has a locked version that the source lacks")
			return nil // the markers above it must stay too
		}
		if err := k.delete(ctx, l.version); err != nil {
			return err
		}
		k.log.add(Counts{Removed: 1})
	}
	return nil
}

// confirmRemoved asks for a copy's original: a store with failed drives may list too little.
func (k *keySync) confirmRemoved(ctx context.Context, l *local) error {
	if l.marker {
		return nil
	}
	a := address{bucket: k.name, key: k.key}
	if k.src.versioned {
		a.version = l.stamp.id
	}
	_, err := k.src.head(ctx, a, 0)
	if err == nil {
		return permanentf("the source has a version that it does not list; the copy is kept")
	}
	if s := response(err).StatusCode; s == http.StatusNotFound || s == http.StatusMethodNotAllowed {
		return nil // gone, or replaced by a null marker
	}
	return err
}
