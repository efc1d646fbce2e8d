package drives

import (
	"time"

	"objstore/shard/store"
)

// ballast is what was last done to a drive's ballast file.
type ballast uint8

const (
	ballastUnknown ballast = iota
	ballastReleased
	ballastRestored
)

// trackSpace passes a drive's free space on to its metadata host. It releases the ballast when the drive is completely
// full, and allocates it again when there is room, so that it is there the next time.
func (m *Manager) trackSpace(s store.Status, last ballast) ballast {
	needed := m.cfg.Metadata.SetFree(s.Drive, s.Free, s.Reserve)
	switch {
	case needed && last != ballastReleased:
		err := m.cfg.Shards.ReleaseBallast(s.Drive)
		m.cfg.Event("ballast_released")
		m.cfg.Log.Warn("a drive is completely full: its ballast file was released so that deletes can continue",
			"drive", s.Drive, "free", s.Free, "error", err)
		return ballastReleased
	case s.Free < s.Reserve+s.Ballast && last == ballastRestored:
		return ballastUnknown // the shard store may release it too
	case s.Free >= s.Reserve+s.Ballast && last != ballastRestored && m.cfg.Shards.RestoreBallast(s.Drive) == nil:
		return ballastRestored
	}
	return last
}

// closeFullShards closes a shard store that stopped writing for lack of space. The drive is sound, so it is opened again
// instead of being fenced.
func (d *drive) closeFullShards() {
	if !d.shardsOpen || !noSpace(d.shardErr) {
		return
	}
	_ = d.m.cfg.Shards.Remove(d.Drive) // shardErr is the error to report
	d.shardsOpen, d.closedAt = false, time.Now()
}
