package object

import (
	"context"

	"objstore/blob/read"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// lockedVersion is an encrypted version that was looked up. Its key is a separate step, because many
// requests need only its row and must work without the KMS or the customer's key.
type lockedVersion struct {
	e      *Engine
	bucket string
	v      *metadata.Version
	sums   hiddenChecksums
	inline []byte     // plaintext once key is set
	key    *objectKey // nil until unlock succeeds
}

// lock takes over a version and its inline body from an answer, and changes both in place.
// It returns nil unless there is an encrypted version.
func (e *Engine) lock(bucket string, v *metadata.Version, inline []byte) *lockedVersion {
	if v == nil || !v.Encryption.Encrypted() {
		return nil
	}
	return &lockedVersion{e: e, bucket: bucket, v: v, sums: hideChecksums(v), inline: inline}
}

func (l *lockedVersion) unlock(ctx context.Context, customer *sse.Key, withChecksums bool) error {
	key, err := l.e.objectKeyOf(ctx, l.bucket, &l.v.Encryption, customer)
	if err == nil && withChecksums {
		err = l.sums.reveal(l.v, key)
	}
	if err != nil || l.key != nil {
		return err
	}
	if len(l.inline) > 0 {
		if _, err := key.Body(sse.Salt{}, l.v.Size).Open(l.inline[:0], l.inline, 0); err != nil {
			return err
		}
	}
	l.key = key
	return nil
}

// unlocked returns the key for reading the body. Only a customer's key needs an earlier call of unlock.
func (l *lockedVersion) unlocked(ctx context.Context) (key *objectKey, err error) {
	if l.key == nil {
		err = l.unlock(ctx, nil, false)
	}
	return l.key, err
}

// writeRange never uses direct placement, because the holders of shards have only ciphertext.
func (l *lockedVersion) writeRange(ctx context.Context, w read.Client, off, n int64) error {
	key, err := l.unlocked(ctx)
	if err != nil {
		return err
	}
	if l.v.Inline {
		_, err := w.Write(l.inline[off:][:n])
		return err
	}
	return sender{e: l.e, bucket: l.bucket}.send(ctx, w, bodyRange{v: l.v, key: key, off: off, n: n})
}

// lockAll prepares the batch's encrypted versions.
func (b *batchLookup) lockAll() {
	for i, r := range b.found {
		if l := b.e.lock(b.bucket, r.Version, r.Body); l != nil {
			if b.locked == nil {
				b.locked = map[int]*lockedVersion{}
			}
			b.locked[i] = l
		}
	}
}

// unlock turns the lookups whose keys cannot be had into errors.
func (b *batchLookup) unlock(ctx context.Context, customer *sse.Key) {
	var unavailable error // a KMS that hangs must cost one timeout, not one for each entry
	for i, l := range b.locked {
		err := unavailable
		if l.v.Encryption.Mode == metadata.SSEC {
			err = l.unlock(ctx, customer, false)
		} else if err == nil {
			if err = l.unlock(ctx, nil, false); oerr.Is(err, oerr.KMSUnavailable) {
				unavailable = err
			}
		}
		if err != nil {
			b.found[i] = metadata.LookupResult{Err: err}
		}
	}
}
