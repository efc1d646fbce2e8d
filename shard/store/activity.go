package store

import (
	"time"

	"objstore/internal/ident"
)

// Activity calls f for each open drive, with the age of its oldest device operation in flight and a
// count that grows as such operations end. It only reads memory, so a hung drive cannot block it.
func (s *Store) Activity(f func(drive ident.Drive, oldest time.Duration, done uint64)) {
	for _, d := range s.all() {
		if d.failed.Load() != nil {
			continue
		}
		oldest := d.oldestWrite()
		for i := range d.reads.busy {
			oldest = max(oldest, d.reads.busy[i].elapsed())
		}
		f(d.cfg.ID, oldest, uint64(d.met.syncs.Load()+d.met.deviceReads.Load()))
	}
}
