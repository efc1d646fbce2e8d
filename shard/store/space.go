package store

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// space decides whether a drive takes more bytes. While it does, statfs is asked at most once a second, and what was let in
// since is subtracted. A refusal is always based on a new statfs, so freed space is usable at once.
type space struct {
	fs       FS
	path     string
	reserve  int64       // as configured: 0 default, < 0 none
	noInodes atomic.Bool // at the last look
	mu       struct {
		sync.Mutex
		at      time.Time
		total   int64
		free    int64 // at the last look, less what was let in since
		pending int64 // let in and not yet allocated on the drive
		refused int64 // the largest write that was refused and has not fitted since, or 0
	}
}

// reserveOf is min(max(5 %, 4 GiB), 10 %) unless set.
func (s *space) reserveOf(total int64) int64 {
	switch {
	case s.reserve < 0:
		return 0
	case s.reserve > 0:
		return s.reserve
	}
	return min(max(total/20, 4<<30), total/10)
}

func (s *space) lookLocked() error {
	if now := time.Now(); s.mu.at.IsZero() || now.Sub(s.mu.at) >= statfsEvery {
		use, err := s.fs.Statfs(s.path)
		if err != nil {
			return oerr.E("store.space", oerr.Unavailable, err)
		}
		s.mu.at, s.mu.total, s.mu.free = now, int64(use.Total), int64(use.Free)-s.mu.pending
		s.noInodes.Store(use.NoInodes)
		if s.mu.free-s.mu.refused >= s.reserveOf(s.mu.total) {
			s.mu.refused = 0
		}
	}
	return nil
}

// take lets n bytes in, or says DriveFull. allocated must follow when they are allocated or given up.
func (s *space) take(n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkLocked(n); err != nil {
		return err
	}
	s.mu.free -= n
	s.mu.pending += n
	return nil
}

// check says whether take would succeed now.
func (s *space) check(n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.checkLocked(n)
}

func (s *space) checkLocked(n int64) error {
	if s.mu.free-n < s.reserveOf(s.mu.total) {
		s.mu.at = time.Time{}
	}
	if err := s.lookLocked(); err != nil {
		return err
	}
	if r := s.reserveOf(s.mu.total); s.mu.free-n < r {
		if s.noInodes.Load() {
			return oerr.Errorf("store.space", oerr.DriveFull, "%s: fewer than %d inodes are free", s.path, minFreeInodes)
		}
		return oerr.Errorf("store.space", oerr.DriveFull, "%s: %d bytes free of %d, %d asked, %d are reserved", s.path, s.mu.free, s.mu.total, n, r)
	}
	return nil
}

// noteRefusal returns err, and remembers if it refuses n bytes that a shard needs.
//
// Shards are refused before they would use the reserve, so the free space alone never shows that a
// drive is full. It is full from a refusal until that write would fit, and still takes smaller ones.
// A write of more than half the drive does not count, because no delete might ever make it fit.
func (s *space) noteRefusal(n int64, err error) error {
	if !oerr.Is(err, oerr.DriveFull) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n <= (s.mu.total-s.reserveOf(s.mu.total))/2 {
		s.mu.refused = max(s.mu.refused, n)
	}
	return err
}

// full reports whether, by the last statfs, the reserve is in use or a refused write does not fit.
func (s *space) full() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.free-s.mu.refused < s.reserveOf(s.mu.total)
}

func (s *space) allocated(n int64) {
	s.mu.Lock()
	s.mu.pending -= n
	s.mu.Unlock()
}

// refresh makes the next question look again: space was freed.
func (s *space) refresh() {
	s.mu.Lock()
	s.mu.at = time.Time{}
	s.mu.Unlock()
}

func (s *space) usage() (total, free, reserve int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err = s.lookLocked()
	return s.mu.total, s.mu.free, s.reserveOf(s.mu.total), err
}

func ballastPath(drive string) string { return filepath.Join(drive, "ballast") }

func makeBallast(fs FS, drive string, size int64) error {
	if size <= 0 {
		return nil
	}
	f, err := fs.Open(ballastPath(drive), syscall.O_CREAT|syscall.O_RDWR)
	if err != nil {
		return err
	}
	err = f.Fallocate(0, 0, size)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		fs.Remove(ballastPath(drive)) // half a ballast is none
	}
	return err
}

// RestoreBallast allocates a drive's ballast if it was released, unless that would take from the reserve.
func (s *Store) RestoreBallast(drive ident.Drive) error {
	const op = "store.ballast"
	d, err := s.drive(op, drive)
	if err != nil {
		return err
	}
	defer d.leave()
	if err := d.admitWrite(op); err != nil {
		return err
	}
	return oerr.Wrap(op, d.remakeBallast())
}
