package copier

import (
	"context"
	"net/http"

	"objstore/internal/edge/bucketid"
	"objstore/metadata"
)

const (
	statedTimeHeader  = "X-Amz-Objstore-Last-Modified"
	statedProbeHeader = "X-Amz-Objstore-Stated-Times"
)

// stateTime adds an original's time to the headers of the write that commits its copy.
func (t *Transfer) stateTime(h http.Header, original Version) http.Header {
	if t.KeepTimes && original.Modified.UnixMilli() > 0 {
		h.Set(statedTimeHeader, original.Modified.UTC().Format(TimeLayout))
	}
	return h
}

// newStamp returns the stamp for a copy, and records in it whether the copy keeps its time.
// The destination raises a time that is not later than that of the entry below.
func (t *Transfer) newStamp(original Version, a Attributes) Stamp {
	s := NewStamp(original, a)
	if t.KeepTimes && original.Modified.UnixMilli() > max(0, t.below.UnixMilli()) {
		s.Attempt = keptTimePrefix + s.Attempt[len(keptTimePrefix):]
	}
	return s
}

// CopiedMarker reports whether v is a delete marker that a copier wrote. A marker has no metadata
// for a stamp, but its ID shows whether its time was stated, which an ordinary deletion does not do.
func (v Version) CopiedMarker() bool {
	id, err := metadata.ParseVersionID(v.ID)
	return v.Marker && err == nil && id.IsStatedMarker()
}

// expiryMarker reports whether v is a delete marker that a lifecycle rule of objstore added.
func (v Version) expiryMarker() bool {
	id, err := metadata.ParseVersionID(v.ID)
	return v.Marker && err == nil && id.ID.IsExpiry()
}

// StatedTimes asks what a write that states its time would do. objstore answers "allowed" or
// "denied", and other stores nothing. Without a bucket, the caller must be allowed to list them.
func (s *Store) StatedTimes(ctx context.Context, bucket string) (verdict string, err error) {
	answer, err := s.describe(ctx, bucket)
	return answer.Get(statedProbeHeader), err
}

// describe returns the headers in which objstore describes a bucket, or itself.
func (s *Store) describe(ctx context.Context, bucket string) (answer http.Header, err error) {
	q := Call{Method: http.MethodGet, To: Address{Bucket: bucket}, header: http.Header{statedTimeHeader: {"probe"}}}
	if bucket != "" {
		q.Method = http.MethodHead
		q.header.Set(bucketid.Header, "probe")
	}
	err = s.retry(ctx, func() (err error) {
		_, answer, err = s.Send(ctx, q)
		return err
	})
	return answer, err
}
