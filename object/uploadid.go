package object

import (
	"context"

	"objstore/internal/ident"
	"objstore/metadata"
)

// firstUploadPage is small, because a key seldom has later uploads, and those of longer keys fill the page.
const firstUploadPage = 4

// newUploadID returns an ID that sorts after those of the key's open uploads.
//
// S3 lists a key's uploads oldest first, and pages through them by ID. So an ID begins with the time, and
// its other 80 bits are random. The time alone would not do: the nodes' clocks differ, two uploads can begin
// in one millisecond, and the IDs of release 0.6 are wholly random. If an open upload's ID has this time or
// a later one, the new ID therefore takes the millisecond after it. Uploads that begin concurrently have
// no order, nor have those of a key with more than uploadPages pages of such IDs.
func (e *Engine) newUploadID(ctx context.Context, bucket, key string) (ident.ID, error) {
	ms := e.nowMS()
	q := &metadata.Query{Op: metadata.QueryUploads, Prefix: key, After: key, AfterUpload: ident.ID{}.WithTime(ms), Max: firstUploadPage}
	for range uploadPages {
		ans, err := e.query(ctx, bucket, q)
		if err != nil {
			return ident.ID{}, err
		}
		more := ans.Truncated
		for i := range ans.Uploads {
			u := &ans.Uploads[i]
			if u.Key != key {
				more = false
				break
			}
			ms, q.AfterUpload = u.ID.UnixMS()+1, u.ID
		}
		if !more {
			break
		}
		q.Max = metadata.MaxListKeys
	}
	return e.d.NewID().WithTime(ms), nil
}
