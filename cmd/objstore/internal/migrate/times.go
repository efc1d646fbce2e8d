package migrate

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"objstore/metadata"
)

// Programs decide by modification times: which file to upload, which checkpoint is the newest. So
// each write states its original's time, as listed, in milliseconds. The destination still puts the
// write on top, and gives it a later time if that order needs one. A time therefore never decides
// whether a copy matches its original.

const (
	statedTimeHeader  = "X-Amz-Objstore-Last-Modified"
	statedProbeHeader = "X-Amz-Objstore-Stated-Times"

	timeTolerance = time.Second // versions with equal times at the source are 1 ms apart here
)

// probeTimes asks whether the destination accepts stated times, and warns if it does not.
func (m *migration) probeTimes(ctx context.Context) error {
	var answer http.Header
	err := withRetries(ctx, func() (err error) {
		_, answer, err = m.destination.send(ctx, request{method: http.MethodGet, header: http.Header{statedTimeHeader: {"probe"}}})
		return err
	})
	if err != nil {
		return fmt.Errorf("list the buckets of %s: %w", m.Destination.URL, err)
	}
	verdict := answer.Get(statedProbeHeader)
	m.newestFormat = verdict == "allowed"
	if m.keepTimes = m.newestFormat && !m.NewTimes; m.keepTimes || m.NewTimes {
		return nil
	}
	fix := "upgrade the cluster"
	switch verdict {
	case "denied":
		fix = "use a key with the right admin:SetObjectTime"
	case "upgrade":
		fix = "run 'objstore admin upgrade finalize'"
	}
	warning := "copies get new modification times, which a later run cannot correct; to keep the times, first " + fix
	m.log.note(Changed, "times", warning)
	if m.OnWarning != nil {
		m.OnWarning(warning)
	}
	return nil
}

// stateTime adds an original's time to the headers of the write that commits its copy.
func (m *migration) stateTime(h http.Header, original version) http.Header {
	if m.keepTimes && original.modified.UnixMilli() > 0 {
		h.Set(statedTimeHeader, original.modified.UTC().Format(timeLayout))
	}
	return h
}

// copiedMarker reports whether l is a delete marker that a migration wrote. A marker has no metadata
// for a stamp, but its ID shows whether its time was stated, which an ordinary deletion does not do.
func (l *local) copiedMarker() bool {
	id, err := metadata.ParseVersionID(l.id)
	return l.marker && err == nil && id.IsStatedMarker()
}

// noteTimes reports a key whose copies do not have their originals' times.
func (k *keySync) noteTimes(matched []*local) {
	for i, l := range matched {
		if k.keepTimes && l.modified.Sub(k.pair.src[i].modified).Abs() > timeTolerance {
			k.note(Changed, "has another modification time here, because it was copied without one, or above a newer version")
			return
		}
	}
}
