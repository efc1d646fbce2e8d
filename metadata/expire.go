package metadata

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Limits of OpExpire.
const (
	MaxExpirations = 256 // in one command
	MaxKeptNewer   = 100 // S3's limit of NewerNoncurrentVersions
)

// ExpiryKind says what an Expiration removes. Values are part of the log format.
type ExpiryKind uint8

// The kinds of expiry.
const (
	ExpireCurrent    ExpiryKind = 1 // acts like a delete without a version ID, if the version is still current
	ExpireNoncurrent ExpiryKind = 2 // removes the version or marker, if it is still noncurrent
	ExpireMarker     ExpiryKind = 3 // removes the delete marker, if it is the only version of its key
	ExpireUpload     ExpiryKind = 4 // aborts the upload
)

// Expiration is one decision of a lifecycle scan. Apply skips it if anything that it was based on has changed.
type Expiration struct {
	Kind ExpiryKind
	Key  string
	ID   ident.ID // of the version (VersionEntry.Version) or the upload
	Seq  uint64   // of the version
	Due  int64    // Unix milliseconds; nothing happens before the command's time reaches it
	// Tags is the TagsHash of the version's tags.
	Tags [sha256.Size]byte
	// KeepNewer is how many newer noncurrent versions there must be, for ExpireNoncurrent.
	KeepNewer uint8
	// Successor is the Seq of the newer version from whose creation Due was counted, for ExpireNoncurrent. It must still exist.
	Successor uint64
}

const minExpiration = 2 + 16 + 2 + sha256.Size + 2

func appendExpiration(b []byte, e *Expiration) []byte {
	b = append(appendStr(append(b, byte(e.Kind)), e.Key), e.ID[:]...)
	b = appendInt(binary.AppendUvarint(b, e.Seq), e.Due)
	return binary.AppendUvarint(append(append(b, e.Tags[:]...), e.KeepNewer), e.Successor)
}

func readExpiration(d *dec) Expiration {
	e := Expiration{Kind: ExpiryKind(d.u8()), Key: d.str(), ID: d.id(), Seq: d.uv(), Due: d.int()}
	copy(e.Tags[:], d.take(len(e.Tags)))
	e.KeepNewer, e.Successor = d.u8(), d.uv()
	if e.Kind > ExpireUpload {
		d.unknownf("read expiry kind %d, expected at most %d", e.Kind, ExpireUpload)
	}
	return e
}

func (c *Command) validateExpire() error {
	if n := len(c.Expirations); n == 0 || n > MaxExpirations || c.LifecycleID.IsZero() {
		return invalid("expire: %d expirations, expected 1 to %d and the ID of their rules", n, MaxExpirations)
	}
	for i := range c.Expirations {
		e := &c.Expirations[i]
		if e.Kind < ExpireCurrent || e.Kind > ExpireUpload || e.KeepNewer > MaxKeptNewer {
			return invalid("expire: kind %d keeping %d versions, expected %d to %d and at most %d", e.Kind, e.KeepNewer, ExpireCurrent, ExpireUpload, MaxKeptNewer)
		}
		if err := validKey(e.Key); err != nil {
			return err
		}
	}
	return nil
}

// expire carries out the expirations that still hold, in order. Result.Live says which ones it skipped. To keep the
// entry short, it stops after maxSealParts blobs; Live is then shorter than the list.
func (t *txn) expire() error {
	if t.c.LifecycleID != t.sp.LifecycleID {
		return refuse(oerr.PreconditionFailed, "the lifecycle rules have changed")
	}
	garbage := t.sp.Garbage
	for i := 0; i < len(t.c.Expirations) && t.sp.Garbage-garbage < maxSealParts; i++ {
		done, err := t.expireOne(&t.c.Expirations[i], i)
		if _, skipped := errors.AsType[*refused](err); err != nil && !skipped {
			return err
		}
		t.res.Live = append(t.res.Live, !done || err != nil)
	}
	t.res = Result{Index: t.index, Live: t.res.Live}
	return nil
}

func (t *txn) expireOne(e *Expiration, position int) (done bool, err error) {
	if t.c.Now < e.Due {
		return false, nil
	}
	if e.Kind == ExpireUpload {
		return true, t.abortUpload(e.Key, e.ID)
	}
	row, ok, err := t.r.Get(t.k.version(e.Key, e.Seq))
	if !ok || err != nil {
		return false, err
	}
	v, index, err := decodeVersionRow(row, e.Key)
	if err != nil || v.ID != e.ID || TagsHash(v.Tags) != e.Tags {
		return false, err
	}
	if owed, err := t.awaitsReplication(&v); owed || err != nil {
		return false, err
	}
	if e.Kind == ExpireNoncurrent { // without its successor, the version may have been current again in the meantime
		if ok, err := t.has(t.k.version(e.Key, e.Successor)); !ok || err != nil || e.Successor <= e.Seq {
			return false, err
		}
	}
	newer, older := 0, false
	err = t.newest(e.Key, func(s summary) bool {
		if s.Seq > e.Seq {
			newer++
		}
		older = s.Seq < e.Seq
		return !older && newer <= int(e.KeepNewer)
	})
	switch {
	case err != nil:
		return false, err
	case e.Kind == ExpireCurrent && newer == 0 && !v.DeleteMarker:
		marker := t.c.RequestID
		marker[len(marker)-1] ^= byte(position) // MaxExpirations positions fit in a byte
		return true, t.deleteCurrent(e.Key, marker)
	case e.Kind == ExpireNoncurrent && newer > int(e.KeepNewer),
		e.Kind == ExpireMarker && newer == 0 && !older && v.DeleteMarker:
		return true, t.dropVersion(e.Key, summarize(&v, index))
	}
	return false, nil
}
