package copier

import (
	"context"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// MinIO differs from S3 in three ways that would make replication repeat a write for ever.

// addsMarker reports whether a deletion adds a marker on top of an entry, which is zero for none.
// In MinIO it does so only if that hides a version.
func (k *keySync) addsMarker(top Version) bool { return top.ETag != "" || !k.dst.SawMinIO() }

var errUnlisted = Permanentf("the destination has this key, but does not list it; " +
	"MinIO hides a key such as a/b while a has any version, so rename one of the two")

// checkUnlisted fails if a key exists although its listing is empty.
func (k *keySync) checkUnlisted(ctx context.Context) error {
	if !k.dst.SawMinIO() || !strings.Contains(k.Key, "/") {
		return nil
	}
	info, err := k.dst.Client.StatObject(ctx, k.dst.Bucket, k.Key, minio.StatObjectOptions{})
	switch {
	case err == nil || info.IsDeleteMarker:
		return errUnlisted
	case Response(err).StatusCode == http.StatusNotFound:
		return nil
	}
	return k.dst.Wrap(err)
}

func (k *keySync) minioFolder() bool { return strings.HasSuffix(k.Key, "/") && k.dst.SawMinIO() }

// syncFolder handles a key that ends in a slash, of which MinIO keeps no history: a write replaces
// the object, and a deletion removes it. So an empty object is copied once, and stays.
func (k *keySync) syncFolder(ctx context.Context, h *histories) error {
	if h.srcCut {
		return errCut
	}
	var newest []*entry
	for _, s := range h.src {
		if s.Size > 0 {
			k.result.Skipped = append(k.result.Skipped, Skip{s.ID, "MinIO keeps no versions of a key that ends in a slash"})
		} else if !s.Marker && h.dst == nil {
			newest = []*entry{s}
		}
	}
	if h.dst == nil {
		return k.append(ctx, newest, Version{})
	}
	return k.skipFolderChanges(ctx, h.src, h.dst[len(h.dst)-1])
}

// skipFolderChanges reports the empty versions whose tags or locks differ from those of d, which is
// the one object that stands for them all.
func (k *keySync) skipFolderChanges(ctx context.Context, versions []*entry, d *entry) error {
	if !d.Marker {
		if err := k.readAttributes(ctx, &k.dst, d); err != nil {
			return err
		}
	}
	for i, s := range versions {
		if s.Marker || s.Size > 0 || (!k.compares(s.ID) && i < len(versions)-1) {
			continue
		}
		if err := k.readAttributes(ctx, &k.src, s); err != nil {
			return err
		}
		if s.Attrs.Digest() != d.Attrs.Digest() {
			k.result.Skipped = append(k.result.Skipped,
				Skip{s.ID, "MinIO keeps one version of a key that ends in a slash, and that has other tags or locks"})
		}
	}
	return nil
}
