package metadata

import (
	"bytes"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Limits of bucket keys.
const (
	MaxBucketKeys = 100 // in one bucket
	MaxWrappedKey = 512 // bytes
)

// Both queries need format.Encryption.
const (
	QueryEncryption QueryOp = 23 // DefaultEncryption, and in Keys the bucket key for KeyName if there is one
	QueryBucketKeys QueryOp = 24 // group-wide: Keys of all buckets: After (opaque cursor), Max
)

// BucketKey is the key of a bucket's objects under one master key.
//
// A KMS call for each object would limit the request rate, and rotation would have to visit every
// row. So objects derive their keys from a few bucket keys. These are stored in the span, so that any
// backup or replica that has an object also has its key. The invariant: a bucket key is never removed
// or replaced while its bucket exists. Only its wrapping changes.
type BucketKey struct {
	Bucket  ident.ID // set in answers
	Name    string   // of the master key
	ID      ident.ID // sse.Key.ID of the unwrapped key
	Wrapped []byte   // only the KMS can read it
}

const minBucketKey = 2*minID + 2

func appendBucketKey(b []byte, k *BucketKey) []byte {
	b = appendStr(append(b, k.Bucket[:]...), k.Name)
	return appendBytes(append(b, k.ID[:]...), k.Wrapped)
}

func readBucketKey(d *dec) BucketKey { return BucketKey{d.id(), d.str(), d.id(), d.bytes()} }

func decodeBucketKeyRow(b []byte) (BucketKey, error) {
	d := rowDec(b)
	k := readBucketKey(d)
	return k, d.end()
}

func (k *BucketKey) validate() error {
	if k.ID.IsZero() || k.Name == "" || len(k.Name) > MaxKeyName || len(k.Wrapped) == 0 || len(k.Wrapped) > MaxWrappedKey {
		return invalid("a bucket key needs an ID, a name of 1 to %d bytes and 1 to %d wrapped bytes", MaxKeyName, MaxWrappedKey)
	}
	return nil
}

func (k *keys) bucketKey(name string) []byte {
	k.buf = append(k.start(tagBucketKey), name...)
	return k.buf
}

func (x *reader) bucketKey(name string) (key BucketKey, ok bool, err error) {
	row, ok, err := x.r.Get(x.k.bucketKey(name))
	if ok && err == nil {
		key, err = decodeBucketKeyRow(row)
	}
	return key, ok, err
}

// setBucketKey creates a key, or changes its wrapping if that is still Command.OldWrapped.
func (t *txn) setBucketKey() error {
	key := t.c.BucketKey
	old, exists, err := t.bucketKey(key.Name)
	switch {
	case err != nil:
		return err
	case !bytes.Equal(old.Wrapped, t.c.OldWrapped) || (exists && old.ID != key.ID):
		return refuse(oerr.PreconditionFailed, "the bucket key for master key %q was set by another request", key.Name)
	case exists:
	case t.sp.Encryption.Keys >= MaxBucketKeys:
		return refuse(oerr.LimitExceeded, "a bucket can use at most %d master keys: use one of those, or another bucket", MaxBucketKeys)
	default:
		t.sp.Encryption.Keys++
		t.dirty = true
	}
	key.Bucket = t.sp.Bucket
	return t.rw.Set(t.k.bucketKey(key.Name), appendBucketKey([]byte{rowVersion}, key))
}

func (x *reader) askEncryption(q *Query, a *Answer) error {
	a.DefaultEncryption = x.sp.Encryption.Default
	key, ok, err := x.bucketKey(q.KeyName)
	if ok {
		a.Keys = []BucketKey{key}
	}
	return err
}
