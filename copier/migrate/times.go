package migrate

import (
	"context"
	"fmt"
	"time"
)

// Programs decide by modification times: which file to upload, which checkpoint is the newest. So
// each write states its original's time, as listed, in milliseconds. The destination still puts the
// write on top, and gives it a later time if that order needs one. A time therefore never decides
// whether a copy matches its original.

const timeTolerance = time.Second // versions with equal times at the source are 1 ms apart here

// probeTimes asks whether the destination accepts stated times, and warns if it does not.
func (m *migration) probeTimes(ctx context.Context) error {
	verdict, err := m.destination.StatedTimes(ctx, "")
	if err != nil {
		return fmt.Errorf("list the buckets of %s: %w", m.Destination.URL, err)
	}
	m.allChecksums = verdict == "allowed"
	if m.keepTimes = m.allChecksums && !m.NewTimes; m.keepTimes || m.NewTimes {
		return nil
	}
	fix := "upgrade the cluster"
	if verdict == "denied" {
		fix = "use a key with the right admin:SetObjectTime"
	}
	warning := "copies get new modification times, which a later run cannot correct; to keep the times, first " + fix
	m.log.note(Changed, "times", warning)
	if m.OnWarning != nil {
		m.OnWarning(warning)
	}
	return nil
}

// noteTimes reports a key whose copies do not have their originals' times.
func (k *keySync) noteTimes(matched []*local) {
	for i, l := range matched {
		if k.keepTimes && l.Modified.Sub(k.pair.src[i].Modified).Abs() > timeTolerance {
			k.note(Changed, "has another modification time here, because it was copied without one, or above a newer version")
			return
		}
	}
}
