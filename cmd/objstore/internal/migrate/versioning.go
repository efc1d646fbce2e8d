package migrate

import (
	"context"
	"errors"
	"strings"
)

const (
	enabled   = "Enabled"
	suspended = "Suspended"
)

// load reads the bucket's versioning and object lock configuration.
func (b *storedBucket) load(ctx context.Context) (versioning, lock element, err error) {
	if err = b.decode(ctx, b.self(), "versioning", &versioning); err != nil {
		return versioning, lock, err
	}
	status := versioning.child("Status").Text
	if b.versioned = status == enabled || status == suspended; b.versioned {
		err = b.decode(ctx, b.self(), "object-lock", &lock)
	}
	b.locking = lock.child("ObjectLockEnabled").Text == enabled
	return versioning, lock, err
}

// mayConfigure reports whether versioning and object lock may be enabled. Neither can be undone, so
// a run that only adds objects does not impose them on those that are already here.
func (b *bucketSync) mayConfigure() bool { return b.copiesSettings() || b.empty }

func initial(status string) string { return status[:min(1, len(status))] }

// finalVersioning returns the state that the bucket must have after the run.
func (b *bucketSync) finalVersioning(source element, have string) (string, error) {
	if have == enabled && b.record[suspendField] != "" && !b.dst.locking {
		have = suspended // an earlier run was interrupted
	}
	if !b.copiesSettings() {
		history := b.src.versioned && !b.currentOnly
		switch {
		case b.empty && (b.src.locking || history && have == ""):
			return enabled, nil
		case history && have == "":
			return "", errors.New("the source keeps versions, and the bucket here does not; " +
				"enable its versioning, or copy only the current versions with --current")
		}
		return have, nil
	}
	for _, c := range source.Children {
		if c.XMLName.Local != "Status" && c.fingerprint() != "" && c.Text != "Disabled" && c.Text != "false" {
			b.note(Skipped, "the versioning option "+c.XMLName.Local+" is not supported")
		}
	}
	want := source.child("Status").Text
	written := b.record[versioningField]
	follows := strings.Contains(written, initial(have)) || b.mayReplace("versioning", initial(have), initial(want), written)
	if b.src.locking || follows && want != "" && !b.dst.locking {
		// The record and the state cannot change together. Until enableVersions has changed the state, the
		// record names both, so that an interrupted run leaves nothing that looks like a change made here.
		if b.record[versioningField] = initial(want); have != want {
			b.record[versioningField] = initial(have) + initial(want)
		}
		have = want
	}
	b.replacesNull = have == suspended && want == suspended && !b.currentOnly
	return have, nil
}

// enableVersions lets the bucket take versions and locks. A suspended bucket is enabled until
// suspendAgain, because a copy would otherwise replace the key's null version.
func (b *bucketSync) enableVersions(ctx context.Context, have, final string) error {
	if delete(b.record, suspendField); final == suspended {
		b.note(Changed, "null versions get an ID, so a write keeps them although versioning is suspended")
		b.record[suspendField] = "1"
	}
	if err := b.saveRecord(ctx); err != nil {
		return err
	}
	if final != "" && have != enabled {
		if err := b.setVersioning(ctx, enabled); err != nil {
			return err
		}
	}
	if states := b.record[versioningField]; len(states) > 1 {
		b.record[versioningField] = states[1:]
		if err := b.saveRecord(ctx); err != nil {
			return err
		}
	}
	if b.src.locking && !b.dst.locking && b.mayConfigure() && !b.DryRun {
		doc := newElement("ObjectLockConfiguration", "", newElement("ObjectLockEnabled", enabled))
		return b.dst.setDocument(ctx, b.dst.self(), "object-lock", doc.bytes())
	}
	return nil
}

// suspendAgain ends what enableVersions began. It saves the record in any case, because a run from
// another source may have written the bucket's tags at the same moment as this one.
func (b *bucketSync) suspendAgain(ctx context.Context) error {
	if b.record[suspendField] != "" {
		if err := b.setVersioning(ctx, suspended); err != nil {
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
	doc := newElement("VersioningConfiguration", "", newElement("Status", status))
	return b.dst.setDocument(ctx, b.dst.self(), "versioning", doc.bytes())
}
