package shard

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/ident"
)

// MinPinnedRead is the least number of bytes for which a drive pins the caller's buffer.
const MinPinnedRead = 256 << 10

// pinWait is how long Pin waits for a drive's earlier reads.
const pinWait = 500 * time.Millisecond

// pins bounds the part of a pool that drives are reading into.
//
// A read that hangs keeps its whole buffer out of the pool, perhaps for ever, and nobody can tell
// beforehand which read will hang. So all drives together pin at most limit bytes, and one drive
// half of that. The rest of the pool stays usable whatever the drives do. A buffer is charged once
// to each drive that reads into it and once to the total, however many reads share it.
type pins struct {
	limit int64
	mu    struct {
		sync.Mutex
		bytes  int64
		bufs   map[*Buf]int // how many drives are charged for each buffer
		drives map[ident.Drive]*drivePins
	}
}

// drivePins is one drive's share of a pool.
type drivePins struct {
	room    *semaphore.Weighted
	last    time.Time           // of the latest granted charge; guarded by pins.mu
	charges map[*Buf]*pinCharge // guarded by pins.mu
}

// pinCharge is one buffer's claim on one drive's share. The first read asks for the room, and the
// others wait for its result.
type pinCharge struct {
	reads   int  // that hold or await the charge; guarded by pins.mu
	granted bool // final once decided is closed
	decided chan struct{}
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
	p.mu.Lock()
	d := p.driveLocked(drive)
	stalled := time.Since(d.last) >= pinWait
	c, shared := d.charges[b]
	if !shared {
		c = &pinCharge{decided: make(chan struct{})}
		d.charges[b] = c
	}
	c.reads++
	p.mu.Unlock()
	if !shared {
		c.granted = d.acquire(ctx, size, stalled) && p.addToTotal(d, b)
		close(c.decided)
	}
	select {
	case <-c.decided:
		if c.granted {
			b.Retain()
			return true
		}
	case <-ctx.Done():
	}
	p.leave(drive, b)
	return false
}

// Unpin ends a successful Pin.
func (b *Buf) Unpin(drive ident.Drive) {
	b.pool.pins.leave(drive, b)
	b.Release()
}

// acquire takes size bytes of the drive's share. It does not wait for a stalled drive.
func (d *drivePins) acquire(ctx context.Context, size int64, stalled bool) bool {
	if ok := d.room.TryAcquire(size); ok || stalled {
		return ok
	}
	wait, cancel := context.WithTimeout(ctx, pinWait)
	defer cancel()
	return d.room.Acquire(wait, size) == nil
}

// addToTotal counts b in the total. If b does not fit, it releases the room that d acquired for it.
func (p *pins) addToTotal(d *drivePins, b *Buf) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := int64(len(b.mem))
	if p.mu.bufs[b] == 0 {
		if p.mu.bytes+size > p.limit { // never wait for other drives
			d.room.Release(size)
			return false
		}
		p.mu.bytes += size
	}
	p.mu.bufs[b]++
	d.last = time.Now()
	return true
}

// leave removes one read from the drive's charge for b. The last read ends the charge.
func (p *pins) leave(drive ident.Drive, b *Buf) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d, size := p.mu.drives[drive], int64(len(b.mem))
	c := d.charges[b]
	c.reads--
	if c.reads > 0 {
		return
	}
	delete(d.charges, b)
	if !c.granted {
		return
	}
	d.room.Release(size)
	p.mu.bufs[b]--
	if p.mu.bufs[b] == 0 {
		delete(p.mu.bufs, b)
		p.mu.bytes -= size
	}
}

// driveLocked returns a drive's share.
func (p *pins) driveLocked(drive ident.Drive) *drivePins {
	d := p.mu.drives[drive]
	if d == nil {
		if p.mu.drives == nil {
			p.mu.drives, p.mu.bufs = map[ident.Drive]*drivePins{}, map[*Buf]int{}
		}
		d = &drivePins{room: semaphore.NewWeighted(p.limit / 2), last: time.Now(), charges: map[*Buf]*pinCharge{}}
		p.mu.drives[drive] = d
	}
	return d
}
