package migrate

import (
	"context"
	"net/http"
	"slices"

	"objstore/copier"
)

// mayDestroy reports whether carrying out a plan can replace or remove a version here.
func (k *keySync) mayDestroy(p *plan) bool {
	return p.redundant != nil || (p.stale != nil && (k.Delete || len(p.missing) > 0)) ||
		(k.Overwrite && k.pair.src != nil && (p.misplaced != nil || p.foreign != nil))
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
	if n := len(p.history); n > 0 && len(k.pair.src) == 0 && !p.history[n-1].Marker {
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
		if err := k.transfer.Remove(ctx, &l.Inspected); err != nil {
			return err
		}
		k.log.add(Counts{Removed: 1})
	}
	return nil
}

// protection says which lock keeps this run from removing a version. It is empty for none.
func (k *keySync) protection(l *local) string {
	switch {
	case l.Attrs.Irremovable():
		return "it is locked by a legal hold or a compliance retention"
	case l.Attrs.Mode == "" || l.Attrs.Placeholder():
		return ""
	case l.Retagged() && (!k.Overwrite || !k.BypassGovernance):
		return "it is locked by a governance retention that may have been set here, " +
			"which only --overwrite with --bypass-governance overrides"
	case !k.BypassGovernance:
		return "it is locked by a governance retention, which only --bypass-governance overrides"
	}
	return ""
}

// confirmRemoved asks for a copy's original: a store with failed drives may list too little.
func (k *keySync) confirmRemoved(ctx context.Context, l *local) error {
	a := k.src.At(k.key, copier.Version{})
	id := l.Stamp.ID
	switch current := id == copier.CurrentID || k.currentOnly; {
	case l.Marker, id == copier.NullVersion && slices.ContainsFunc(k.pair.src, copier.Version.Null), current && k.pair.src != nil:
		return nil // a listed version has taken its place
	case k.src.Versioned && !current:
		a.Version = id
	}
	_, err := k.src.Head(ctx, a, 0)
	if err == nil {
		return copier.Permanentf("the source has a version that it does not list; the copy is kept")
	}
	if s := copier.Response(err).StatusCode; s == http.StatusNotFound || s == http.StatusMethodNotAllowed {
		return nil // gone, or replaced by a null marker
	}
	return err
}
