package main

import (
	"context"
	"io"
	"time"

	"objstore/internal/base/retry"
)

const (
	baseBackupRate = 32 << 20 // bytes per second
	backupRampTime = 10 * time.Minute
	// backupBurst is how much lost time the pacer makes up for, so that late timers do not slow it.
	backupBurst = 100 * time.Millisecond
)

// backupPacer reads a backup at the automatic rate.
//
// A fixed rate either burdens a small cluster or takes days on a large one, and a first backup has no
// predecessor to tell them apart. So the rate follows what has been read: it is the rate at which
// those bytes would take backupRampTime, but at least baseBackupRate. The first 19 GiB take ten
// minutes, and each doubling adds seven. The node sends only as fast as the client reads, so this
// works with every release.
type backupPacer struct {
	ctx    context.Context
	source io.Reader
	bytes  int64     // read so far
	due    time.Time // when the next read may begin
}

func (p *backupPacer) Read(b []byte) (int, error) {
	if wait := time.Until(p.due); wait > 0 && !retry.Pause(p.ctx, wait) {
		return 0, context.Cause(p.ctx)
	}
	n, err := p.source.Read(b)
	p.bytes += int64(n)
	if earliest := time.Now().Add(-backupBurst); p.due.Before(earliest) {
		p.due = earliest
	}
	rate := max(baseBackupRate, float64(p.bytes)/backupRampTime.Seconds())
	p.due = p.due.Add(time.Duration(float64(n) / rate * float64(time.Second)))
	return n, err
}
