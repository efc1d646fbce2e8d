package migrate

import (
	"context"

	"objstore/copier"
)

// newTransfer returns the copier of the key's versions.
func (k *keySync) newTransfer() *copier.Transfer {
	return &copier.Transfer{Src: &k.src, Dst: &k.dst, Key: k.key,
		WriteRules: copier.WriteRules{SourceID: k.record[idField], UploadMark: k.uploadMark(),
			Adopts: [][]byte{k.uploadMark()}, Uploads: k.uploads,
			CurrentOnly: k.currentOnly, KeepTimes: k.keepTimes, AllChecksums: k.allChecksums,
			DefaultRetention: k.defaultRetention, DefaultEncryption: k.defaultEncryption,
			KMSKey: k.KMSKey, IgnoreEncryption: k.IgnoreEncryption, DryRun: k.DryRun},
		Wrote:    k.wrote,
		OnChange: func(text string) { k.note(Changed, text) },
		OnRead: func(_ context.Context, bytes int) error {
			k.advance(int64(bytes))
			k.progress.bytes.Add(int64(bytes))
			return nil
		}}
}

// limitAttributes reports the attributes that a copy cannot get, and drops them.
func (k *keySync) limitAttributes(o *copier.Original) {
	if o.Attrs.Partial && o.Header.Get(copier.TagCountHeader) != "" && len(o.Attrs.Tags) == 0 {
		k.note(Skipped, "has tags that the source does not reveal")
	}
	if (o.Attrs.Mode != "" || o.Attrs.Hold) && !k.dst.Locking && !k.mayConfigure() {
		k.note(Skipped, "its retention or legal hold is not kept; enable object lock on the bucket here")
		o.Attrs.Mode = ""
		o.Attrs.Until = ""
		o.Attrs.Hold = false
	}
}

// copy adds a version on top of the current ETag, and returns the new one. newer will follow it.
func (k *keySync) copy(ctx context.Context, v copier.Version, newer []copier.Version, current string) (string, error) {
	o, etag, err := k.transfer.Copy(ctx, v, current, func(o *copier.Original) error {
		k.limitAttributes(o)
		if err := k.checkExpiry(o, newer); err != nil {
			return err
		}
		return k.probeEncryption(ctx, o.Target)
	})
	if err == nil {
		k.noteChanges(o, etag, o.Target)
	}
	return etag, err
}

func (k *keySync) noteChanges(o *copier.Original, etag string, here copier.Encryption) {
	k.noteEncryption(o, here)
	if etag != o.ETag && !here.Opaque() {
		k.note(Changed, "has another ETag here; the copy was checked against its checksum or a second read")
	}
	if class := o.Header.Get("X-Amz-Storage-Class"); class != "" && class != "STANDARD" {
		k.note(Changed, "storage class "+class+" becomes STANDARD")
	}
	if o.Header.Get("X-Amz-Website-Redirect-Location") != "" {
		k.note(Skipped, "website redirects are not supported")
	}
	if o.Header.Get("X-Amz-Missing-Meta") != "" {
		k.note(Skipped, "has metadata that the source cannot return")
	}
}

// uploadMark is sent as the highest part of each upload, and left out of the object. By it, a later
// run tells the uploads of a killed one from those of users and of other sources.
func (b *bucketSync) uploadMark() []byte { return []byte("objstore migrate" + b.record[idField]) }

// abortLeftovers frees the uploads of earlier runs that this one had no use for. It leaves its own
// interrupted ones to the next run. Another run may be writing keys outside the selection.
func (b *bucketSync) abortLeftovers(ctx context.Context) error {
	if b.DryRun {
		return nil
	}
	unused := func(key string) bool { return b.selects(key) && !b.uploads.Open(&b.dst, key) }
	return b.dst.AbortMarked(ctx, b.Prefix, unused, b.uploadMark())
}
