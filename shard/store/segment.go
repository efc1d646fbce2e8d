package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// segmentLog is the place where the next record goes. Only the committer moves it (and recovery, before).
type segmentLog struct {
	active     File // written with O_DIRECT where that works
	at         placed
	number     uint64
	generation ident.ID
	size       int64
	pos        int64
	mu         struct { // what others may ask
		sync.Mutex
		number uint64
		room   int64
	}
}

func segmentName(number uint64) string { return fmt.Sprintf("%016x.seg", number) }

func parseSegmentName(name string) (uint64, bool) {
	hex, ok := strings.CutSuffix(name, ".seg")
	if !ok || len(hex) != 16 {
		return 0, false
	}
	n, err := strconv.ParseUint(hex, 16, 64)
	return n, err == nil && segmentName(n) == name
}

func (d *drive) segmentPath(number uint64) string {
	return filepath.Join(d.segmentsDir(), segmentName(number))
}

func (l *segmentLog) publish() {
	l.mu.Lock()
	l.mu.number, l.mu.room = l.number, l.size-l.pos
	if l.active == nil {
		l.mu.room = 0
	}
	l.mu.Unlock()
}

// activeNumber returns the segment that is being appended to, room what is left in it.
func (l *segmentLog) activeNumber() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.number
}

func (l *segmentLog) room() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.room
}

// roll begins a new segment, a small one when the drive is nearly full. Deletes must work on a full drive, or it stays
// full: for them alone, roll uses the reserve, and the ballast if the file system has no space at all.
func (d *drive) roll(deletesOnly bool) (err error) {
	for _, size := range []int64{d.super.SegmentSize, minSegment} {
		if err = d.space.take(size); err == nil {
			err = d.newSegment(size)
			d.space.allocated(size)
		}
		if !oerr.Is(err, oerr.DriveFull) {
			return err
		}
	}
	if !deletesOnly {
		return d.space.noteRefusal(minSegment, err)
	}
	if err = d.newSegment(deleteSegment); oerr.Is(err, oerr.DriveFull) && d.fs.Remove(ballastPath(d.cfg.Path)) == nil {
		err = d.newSegment(deleteSegment)
	}
	return err
}

// newSegment creates the next segment and makes it the active one. Its header and name are durable before a record goes in.
func (d *drive) newSegment(size int64) error {
	l := &d.log
	h := segmentHeader{owner: d.owner, Generation: ident.New(), Number: l.number + 1, Size: size}
	path := d.segmentPath(h.Number)
	f, err := d.fs.Open(path, d.openFlags(syscall.O_CREAT|syscall.O_EXCL|syscall.O_RDWR))
	if err != nil {
		return d.writeFailed("store.roll", err)
	}
	if err = f.Fallocate(0, 0, h.Size); err != nil {
		f.Close()
		d.fs.Remove(path)
		if isUnsupported(err) {
			err = fmt.Errorf("the file system cannot allocate ahead: %w", err)
		}
		return d.writeFailed("store.roll", err)
	}
	b := d.headers.get()
	h.encode(b)
	err = writeFull(f, [][]byte{b}, 0)
	d.headers.put(b)
	if err != nil {
		f.Close()
		d.fs.Remove(path)
		return d.writeFailed("store.roll", err)
	}
	if err = f.Fdatasync(); err == nil {
		err = d.fs.SyncDir(d.segmentsDir())
	}
	if err != nil {
		f.Close()
		return d.syncFailed("store.roll", err)
	}
	at, err := d.place(path)
	if err != nil {
		f.Close()
		return d.writeFailed("store.roll", err)
	}
	if err := d.index.addSegment(h.Number, h.Generation); err != nil {
		f.Close()
		return d.syncFailed("store.roll", err)
	}
	old, oldNumber := l.active, l.number
	unused := hole{l.number, uint64(l.pos), uint64(l.size - l.pos)}
	l.active, l.at, l.number, l.generation, l.size, l.pos = f, at, h.Number, h.Generation, h.Size, headerSize
	l.publish()
	if old != nil {
		if err := old.Close(); err != nil {
			return d.syncFailed("store.roll", err)
		}
		if d.index.live(oldNumber) == 0 {
			d.rec.dead(oldNumber)
		} else if unused.length > 0 { // up to a whole record, which is a quarter of a small segment
			d.rec.punch([]hole{unused})
		}
	}
	return nil
}

func isUnsupported(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS)
}
