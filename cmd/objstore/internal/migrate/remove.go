package migrate

import (
	"context"
	"net/http"
	"slices"
)

// mayDestroy reports whether carrying out a plan can replace or remove a version here.
func (k *keySync) mayDestroy(p *plan) bool {
	return p.redundant != nil || p.stale != nil && (k.Delete || len(p.missing) > 0) ||
		k.Overwrite && k.pair.src != nil && (p.misplaced != nil || p.foreign != nil)
}

// removeSurplus runs after all the source's versions are here, so a kill cannot lose one.
func (k *keySync) removeSurplus(ctx context.Context, p *plan) error {
	remove := p.redundant
	switch others := slices.Concat(p.misplaced, p.foreign); {
	case len(others) == 0:
	case slices.ContainsFunc(others, fromOtherSource):
		k.note(Changed, "is from another source, and is kept")
	case len(k.pair.src) == 0:
		k.note(Changed, "exists only here, and is kept")
	case k.Overwrite:
		remove = append(remove, others...)
	default:
		k.note(Skipped, "has versions or delete markers that the source lacks; --overwrite removes them permanently")
	}
	if n := len(p.history); n > 0 && len(k.pair.src) == 0 && !p.history[n-1].marker {
		k.note(Skipped, "deleted at the source, but its history is here; run without --current")
	}
	if k.Delete {
		for _, l := range p.stale {
			if err := k.confirmRemoved(ctx, l); err != nil {
				return err
			}
		}
		remove = append(remove, p.stale...)
	} else if p.stale != nil {
		k.note(Skipped, "removed or replaced at the source, but still here; --delete removes those copies permanently")
	}
	for _, l := range remove {
		if reason := k.protection(l); reason != "" {
			k.note(Skipped, "has a version that the source lacks; "+reason)
			return nil // the markers above it must stay too
		}
		if err := k.remove(ctx, l); err != nil {
			return err
		}
		k.log.add(Counts{Removed: 1})
	}
	return nil
}

// protection says which lock keeps this run from removing a version. It is empty for none.
func (k *keySync) protection(l *local) string {
	switch {
	case l.attrs.irremovable():
		return "it is locked by a legal hold or a compliance retention"
	case l.attrs.mode == "" || l.attrs.placeholder():
		return ""
	case l.retagged() && (!k.Overwrite || !k.BypassGovernance):
		return "it is locked by a governance retention that may have been set here, " +
			"which only --overwrite with --bypass-governance overrides"
	case !k.BypassGovernance:
		return "it is locked by a governance retention, which only --bypass-governance overrides"
	}
	return ""
}

// remove deletes a version by its ID or, in a bucket without versioning, if it still has its ETag.
func (k *keySync) remove(ctx context.Context, l *local) error {
	h := http.Header{}
	if l.id == "" {
		h = condition(l.etag)
	} else if l.attrs.mode != "" { // a retention that is set meanwhile must hold
		h.Set(bypassHeader, "true")
	}
	return k.delete(ctx, l.version, h)
}

func (k *keySync) delete(ctx context.Context, v version, h http.Header) error {
	if k.DryRun {
		return nil
	}
	a := k.dst.at(k.key, v)
	_, _, err := k.dst.send(ctx, request{method: http.MethodDelete, to: a, query: a.query(""), header: h})
	return err
}

// confirmRemoved asks for a copy's original: a store with failed drives may list too little.
func (k *keySync) confirmRemoved(ctx context.Context, l *local) error {
	a := k.src.at(k.key, version{})
	id := l.stamp.id
	switch current := id == currentID || k.currentOnly; {
	case l.marker, id == nullVersion && slices.ContainsFunc(k.pair.src, version.null), current && k.pair.src != nil:
		return nil // a listed version has taken its place
	case k.src.versioned && !current:
		a.version = id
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
