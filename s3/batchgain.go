package s3

import (
	"cmp"

	"objstore/bucket/lifecycle"
	"objstore/internal/edge/batchget"
	"objstore/metadata"
	"objstore/object"
)

// rewriteGain says what a plain PUT of the same bytes would have that a version lacks, or "" if that
// is unknown. A program that skips equal files needs it, and few users may read their bucket's settings.
func (b *batch) rewriteGain(key string, v *metadata.Version) string {
	q := b.q
	if b.newEncryption == nil {
		encryption, err := q.h.deps.Engine.ResolveEncryption(q.ctx(), q.bucket, object.Encryption{})
		b.newEncryption, b.noGains = &encryption.Mode, err != nil
	}
	switch {
	case b.noGains:
		return ""
	case *b.newEncryption > v.Encryption.Mode:
		return batchget.GainsEncryption
	case v.Bucket.Lifecycle.IsZero():
		return batchget.GainsNothing
	}
	schedule := q.lifecycleSchedule(v.Bucket.Lifecycle)
	if b.noGains = schedule == nil; b.noGains {
		return ""
	}
	have := schedule.Current(lifecycle.Version{Key: key, Size: v.Size, Tags: v.Tags}, v.ModTime)
	next := schedule.Current(lifecycle.Version{Key: key, Size: v.Size}, q.h.now().UnixMilli())
	if have.Rule != nil && (next.Rule == nil || next.Due-have.Due > cmp.Or(q.h.cfg.LifecycleDay, lifecycle.Day).Milliseconds()) {
		return batchget.GainsLife
	}
	return batchget.GainsNothing
}
