package metadata

import (
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// check says whether the condition holds for a key whose current version is cur.
func (p *Precondition) check(exists bool, etag string) error {
	if len(p.IfMatch) > 0 {
		if !exists {
			return refuse(oerr.NoSuchKey, "if-match: the key has no current version")
		}
		if !slices.Contains(p.IfMatch, "*") && !slices.Contains(p.IfMatch, etag) {
			return refuse(oerr.PreconditionFailed, "if-match: the current etag is %q", etag)
		}
	}
	if exists && (p.IfNoneMatchAny || slices.Contains(p.IfNoneMatch, etag)) {
		return refuse(oerr.PreconditionFailed, "if-none-match: the current etag is %q", etag)
	}
	return nil
}

func (t *txn) put() error {
	v := t.c.Version
	var blob *Blob
	if len(v.Parts) > 0 {
		blob = v.Parts[0].Blob
	}
	if blob != nil {
		if err := t.checkBlob(blob); err != nil {
			return err
		}
	}
	if err := t.checkLockEnabled(v.Lock != Lock{}); err != nil {
		return err
	}
	if err := t.checkEncryption(&v.Encryption); err != nil {
		return err
	}
	change, err := t.planChange(t.c.Key)
	if err != nil {
		return err
	}
	growth := v.Size
	if change.replaced != nil {
		growth -= change.replaced.Size
	}
	if err := t.checkQuota(growth); err != nil {
		return err
	}
	v.Inline = len(t.c.Body) > 0
	if err := t.addVersion(t.c.Key, v, change); err != nil {
		return err
	}
	if v.Inline {
		if err := t.rw.Set(t.k.byID(tagBody, v.ID), t.c.Body); err != nil {
			return err
		}
	}
	if blob != nil {
		return t.addBlob(blob, refRow{Key: t.c.Key, Version: v.ID, Seq: v.Seq})
	}
	return nil
}

// writeVersion writes the v/ and m/ rows of a new version.
func (t *txn) writeVersion(v *Version) error {
	t.account(t.k.version(v.Key, v.Seq), added, versionUsage(v.DeleteMarker, v.Size))
	if t.c.IndexParts && len(v.Parts) > chunkParts {
		t.buf = appendChunkedRow(t.buf[:0], v, chunkIndex{len(v.Parts), chunkSizes(v.Parts)})
	} else {
		t.buf = appendVersionRow(t.buf[:0], v)
	}
	if err := t.rw.Set(t.k.version(v.Key, v.Seq), t.buf); err != nil {
		return err
	}
	if len(v.Parts) > chunkParts {
		n := uint16(0)
		for chunk := range slices.Chunk(v.Parts, chunkParts) {
			t.buf = appendPartsRow(t.buf[:0], chunk)
			if err := t.rw.Set(t.k.numbered(tagParts, v.ID, n), t.buf); err != nil {
				return err
			}
			n++
		}
	}
	return nil
}

// removeVersion removes the v/, d/, m/ and n/ rows of a version and turns its blobs into garbage. No other code removes
// a version, so this is where object lock is enforced. The caller updates the l/ row.
func (t *txn) removeVersion(key string, cur summary) error {
	if err := t.checkRemovable(key, cur); err != nil {
		return err
	}
	if err := t.removeSkipped(key, cur.Seq); err != nil {
		return err
	}
	if !cur.Versioned && t.sp.Versioning != VersioningOff {
		if err := t.rw.Delete(t.k.null(key)); err != nil {
			return err
		}
	}
	if cur.Inline {
		if err := t.rw.Delete(t.k.byID(tagBody, cur.Version)); err != nil {
			return err
		}
	}
	if cur.Blobs {
		v, err := t.version(key, cur.Seq)
		if err != nil {
			return err
		}
		for i := range v.Parts {
			if x := v.Parts[i].Blob; x != nil {
				if err := t.dropBlob(x, key); err != nil {
					return err
				}
			}
		}
		if len(v.Parts) > chunkParts {
			for n := range uint16((len(v.Parts) + chunkParts - 1) / chunkParts) {
				if err := t.rw.Delete(t.k.numbered(tagParts, v.ID, n)); err != nil {
					return err
				}
			}
		}
	}
	row := t.k.version(key, cur.Seq)
	t.account(row, removed, versionUsage(cur.DeleteMarker, cur.Size))
	return t.rw.Delete(row)
}

// deleteCurrent removes a key's current version. With versioning, it adds a delete marker with this ID instead.
func (t *txn) deleteCurrent(key string, marker ident.ID) error {
	change, err := t.planChange(key)
	switch {
	case err != nil:
		return err
	case t.sp.Versioning != VersioningOff:
		if t.c.statesTime() {
			marker = marker.WithTime(0) // see IsStatedMarker
		}
		return t.addVersion(key, &Version{ID: marker, DeleteMarker: true}, change)
	case !change.hasLatest:
		return nil
	}
	if err := t.removeVersion(key, change.latest); err != nil {
		return err
	}
	t.res.Version = change.latest.Version
	t.noteChange(t.c.removalKind(), key, &change.latest)
	return t.setCurrent(key, true, nil)
}
