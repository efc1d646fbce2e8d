package migrate

import (
	"context"

	"objstore/copier"
)

// syncAttributes gives a copy its original's attributes. If they are no longer those that it was
// made with, a user may have set them, and they are only added to.
func (k *keySync) syncAttributes(ctx context.Context, l *local) error {
	have, want := l.Attrs, l.original
	if have.Digest() == want.Digest() {
		return nil
	}
	want = want.Unexpired() // it may have ended during the copy
	extended := have.Extend(want)
	if want.Partial {
		want = extended
	}
	if have.Mode == copier.Compliance && (want.Mode != copier.Compliance || want.Until < have.Until) {
		k.note(Skipped, "has a compliance retention here that the source lacks")
		want.Mode, want.Until = have.Mode, have.Until
	}
	switch {
	case extended.Digest() == want.Digest(), l.own() && !l.Retagged():
	case l.otherSource:
		want = extended
	case !k.Overwrite:
		k.note(Skipped, "has tags or a lock here that the source lacks; --overwrite replaces the tags")
		want = extended
	default:
		if extended.Hold && !want.Hold {
			k.note(Skipped, "has a legal hold here that the source lacks; no flag lifts it")
			want.Hold = true
		}
		if extended.Until != want.Until && !k.BypassGovernance {
			k.note(Skipped, "has a longer governance retention here; --bypass-governance replaces it with the source's")
			want.Mode, want.Until = extended.Mode, extended.Until
		}
	}
	if !k.DryRun {
		if err := k.dst.SetAttributes(ctx, k.dst.At(k.key, l.Version), have, want); err != nil {
			return err
		}
	}
	l.Attrs = want
	if !l.written && have.Digest() != want.Digest() {
		k.log.add(Counts{Updated: 1})
	}
	return nil
}
