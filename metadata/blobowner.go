package metadata

import "objstore/internal/ident"

// QueryBlobVersions takes Key and Blobs. It returns the version that each blob belongs to, in Versions and without tags.
// It leaves out garbage and the parts of open uploads. It needs format.Versioning.
const QueryBlobVersions QueryOp = 19

func (x *reader) blobVersions(q *Query, a *Answer) error {
	for _, blob := range q.Blobs {
		ref, ok, err := x.ref(blob)
		if err != nil {
			return err
		}
		if !ok || !ref.UploadID.IsZero() {
			continue
		}
		v, _, err := x.head(ref.Key, ref.Seq)
		if err != nil {
			return err
		}
		latest, _, err := x.latest(ref.Key)
		if err != nil {
			return err
		}
		e := VersionEntry{Key: ref.Key, Seq: v.Seq, Versioned: v.Versioned, Latest: latest.Seq == v.Seq, Lock: v.Lock}
		row := currentOf(&v)
		row.fill(&e.Entry)
		a.Versions = append(a.Versions, e)
	}
	return nil
}

// IsDropped reports whether a blob is known to have lost its reference since b was read, so that its shards may have been
// collected. A noncurrent version keeps its blobs. ask queries the blob's bucket.
func (b *BlobRef) IsDropped(ask func(*Query) (*Answer, error)) (bool, error) {
	a, err := ask(&Query{Op: QueryBlobRows, Key: b.Key, Blobs: []ident.ID{b.Blob.ID}})
	return err == nil && len(a.Referenced) == 1 && len(a.Blobs) == 0, err
}
