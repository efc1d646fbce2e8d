package shard

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/ident"
)

// pinWait is how long Pin waits for a drive's earlier reads.
const pinWait = 500 * time.Millisecond

// pins bounds the part of a pool that drives are reading into.
//
// A read that hangs keeps its whole buffer out of the pool, perhaps for ever, and nobody can tell
// beforehand which read will hang. So all drives together pin at most limit bytes, and one drive
// half of that. The rest of the pool stays usable whatever the drives do.
type pins struct {
	limit int64
	mu    struct {
		sync.Mutex
		bytes  int64
		drives map[ident.Drive]*drivePins
	}
}

// drivePins is one drive's share of a pool.
type drivePins struct {
	room *semaphore.Weighted
	last time.Time // of the latest successful Pin; guarded by pins.mu
}

// LimitPins sets how many bytes of the pool drives may pin. The default is half of the budget.
// It must be called before the first Pin.
func (p *Pool) LimitPins(bytes int64) { p.pins.limit = bytes }

// Pin retains b for a read from a drive, until Unpin. A drive that has used up its share has enough
// to do, so Pin waits for its turn unless the drive has stalled. If Pin reports false, the drive
// must read into memory of its own.
func (b *Buf) Pin(ctx context.Context, drive ident.Drive) bool {
	p, size := &b.pool.pins, int64(len(b.mem))
	if size > p.limit/2 {
		return false
	}
	d, stalled := p.of(drive)
	if !d.room.TryAcquire(size) {
		if stalled {
			return false
		}
		wait, cancel := context.WithTimeout(ctx, pinWait)
		defer cancel()
		if d.room.Acquire(wait, size) != nil {
			return false
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.bytes+size > p.limit { // never wait for other drives
		d.room.Release(size)
		return false
	}
	p.mu.bytes += size
	d.last = time.Now()
	b.Retain()
	return true
}

// Unpin ends a successful Pin.
func (b *Buf) Unpin(drive ident.Drive) {
	p, size := &b.pool.pins, int64(len(b.mem))
	b.Release()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.bytes -= size
	p.mu.drives[drive].room.Release(size)
}

// of returns a drive's share, and whether the drive has pinned nothing new for pinWait.
func (p *pins) of(drive ident.Drive) (d *drivePins, stalled bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if d = p.mu.drives[drive]; d == nil {
		if p.mu.drives == nil {
			p.mu.drives = map[ident.Drive]*drivePins{}
		}
		d = &drivePins{room: semaphore.NewWeighted(p.limit / 2), last: time.Now()}
		p.mu.drives[drive] = d
	}
	return d, time.Since(d.last) >= pinWait
}
