package migrate

import (
	"context"
	"errors"
	"strings"

	"objstore/copier"
)

// mayConfigure reports whether versioning and object lock may be enabled. Neither can be undone, so
// a run that only adds objects does not impose them on those that are already here.
func (b *bucketSync) mayConfigure() bool { return b.copiesSettings() || b.empty }

func initial(status string) string { return status[:min(1, len(status))] }

// finalVersioning returns the state that the bucket must have after the run.
func (b *bucketSync) finalVersioning(source copier.Element, have string) (string, error) {
	if have == copier.Enabled && b.record[suspendField] != "" && !b.dst.Locking {
		have = copier.Suspended // an earlier run was interrupted
	}
	if !b.copiesSettings() {
		history := b.src.Versioned && !b.currentOnly
		switch {
		case b.empty && (b.src.Locking || (history && have == "")):
			return copier.Enabled, nil
		case history && have == "":
			return "", errors.New("the source keeps versions, and the bucket here does not; " +
				"enable its versioning, or copy only the current versions with --current")
		}
		return have, nil
	}
	for _, c := range source.Children {
		if c.XMLName.Local != "Status" && c.Fingerprint() != "" && c.Text != "Disabled" && c.Text != "false" {
			b.note(Skipped, "the versioning option "+c.XMLName.Local+" is not supported")
		}
	}
	want := source.Child("Status").Text
	written := b.record[versioningField]
	follows := strings.Contains(written, initial(have)) || b.mayReplace("versioning", initial(have), initial(want), written)
	if b.src.Locking || (follows && want != "" && !b.dst.Locking) {
		// The record and the state cannot change together. Until enableVersions has changed the state, the
		// record names both, so that an interrupted run leaves nothing that looks like a change made here.
		b.record[versioningField] = initial(want)
		if have != want {
			b.record[versioningField] = initial(have) + initial(want)
		}
		have = want
	}
	b.replacesNull = have == copier.Suspended && want == copier.Suspended && !b.currentOnly
	return have, nil
}

// enableVersions lets the bucket take versions and locks. A suspended bucket is enabled until
// suspendAgain, because a copy would otherwise replace the key's null version.
func (b *bucketSync) enableVersions(ctx context.Context, have, final string) error {
	delete(b.record, suspendField)
	if final == copier.Suspended {
		b.note(Changed, "null versions get an ID, so a write keeps them although versioning is suspended")
		b.record[suspendField] = "1"
	}
	if err := b.saveRecord(ctx); err != nil {
		return err
	}
	if final != "" && have != copier.Enabled {
		if err := b.setVersioning(ctx, copier.Enabled); err != nil {
			return err
		}
	}
	if states := b.record[versioningField]; len(states) > 1 {
		b.record[versioningField] = states[1:]
		if err := b.saveRecord(ctx); err != nil {
			return err
		}
	}
	if b.src.Locking && !b.dst.Locking && b.mayConfigure() && !b.DryRun {
		doc := copier.NewElement("ObjectLockConfiguration", "", copier.NewElement("ObjectLockEnabled", copier.Enabled))
		return b.dst.SetDocument(ctx, b.dst.Self(), "object-lock", doc.Bytes())
	}
	return nil
}

// suspendAgain ends what enableVersions began. It saves the record in any case, because a run from
// another source may have written the bucket's tags at the same moment as this one.
func (b *bucketSync) suspendAgain(ctx context.Context) error {
	if b.record[suspendField] != "" {
		if err := b.setVersioning(ctx, copier.Suspended); err != nil {
			return err
		}
		delete(b.record, suspendField)
	}
	return b.saveRecord(ctx)
}

func (b *bucketSync) setVersioning(ctx context.Context, status string) error {
	if b.DryRun {
		return nil
	}
	doc := copier.NewElement("VersioningConfiguration", "", copier.NewElement("Status", status))
	return b.dst.SetDocument(ctx, b.dst.Self(), "versioning", doc.Bytes())
}
