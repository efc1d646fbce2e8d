package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"objstore/cmd/objstore/internal/newfile"
	"objstore/internal/base/retry"
)

const (
	// maxAutoReserve caps the tenth that a backup leaves free, so that a large shared file system
	// that is 95 % full still takes backups.
	maxAutoReserve = 4 << 30
	// spaceCheckBytes is how much is written before the next look at what other programs have left.
	spaceCheckBytes = 4 << 20
	// freeSpaceTimeout is how long a deleted file's space may take to come back. XFS, ZFS and Btrfs free
	// it in the background.
	freeSpaceTimeout = time.Minute
	freeSpacePoll    = 100 * time.Millisecond

	unlimited = math.MaxInt64 / 4 // leaves room for sums
)

// backupSpace is what a file system offers to backups.
type backupSpace struct {
	room    int64 // the free bytes beyond the reserve; negative if others have used part of it
	reserve int64
	files   int64 // free inodes
	block   int64
}

// space reads the folder's file system. One that tells no size, as some FUSE mounts do, counts as
// unlimited until a write fails.
func (f *backupFolder) space() backupSpace {
	s := backupSpace{room: unlimited, files: unlimited, block: 1}
	var st unix.Statfs_t
	if unix.Statfs(f.dir, &st) != nil || st.Blocks == 0 || st.Frsize <= 0 {
		return s
	}
	s.block = st.Frsize
	bytes := func(blocks uint64) int64 { return int64(min(blocks, uint64(unlimited/s.block))) * s.block }
	s.reserve = min(f.minFree, unlimited)
	if f.minFree == autoSize {
		s.reserve = min(bytes(st.Blocks)/10, maxAutoReserve)
	}
	s.room = bytes(st.Bavail) - s.allocated(s.reserve)
	if st.Files > 0 {
		s.files = int64(min(st.Ffree, unlimited))
	}
	return s
}

// allocated rounds a size up to whole blocks.
func (s backupSpace) allocated(size int64) int64 { return (size + s.block - 1) / s.block * s.block }

// awaitRelease waits until most of a deleted file's bytes have been added to the room that there was
// before, or until the room is enough. It reports whether that has happened.
func (f *backupFolder) awaitRelease(ctx context.Context, before, bytes, enough int64) bool {
	want := min(before+bytes-bytes/10, enough, unlimited)
	for deadline := time.Now().Add(freeSpaceTimeout); f.space().room < want; {
		if time.Now().After(deadline) || !retry.Pause(ctx, freeSpacePoll) {
			return false
		}
	}
	return true
}

// reserveAdvice ends a message about missing room.
func (s backupSpace) reserveAdvice() string {
	if s.reserve == 0 {
		return "add space"
	}
	return fmt.Sprintf("add space, or lower --min-free, which keeps %s free", humanize.IBytes(uint64(s.reserve)))
}

func lacksRoom(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// backupFile writes a draft, but never into the reserve of its file system.
//
// When the room ends, a file that measures deletes its draft and accepts the remaining bytes without
// storing them. Any other fails.
type backupFile struct {
	ctx      context.Context
	folder   *backupFolder
	measures bool
	draft    *newfile.Draft // nil if there was no room to create it
	release  sync.WaitGroup // the deletion of the draft

	written int64
	checked int64 // the size that the last look at the file system allowed
	// initial is the room at the start. A network file system does not count cached writes as used.
	initial int64

	shortage error // why the backup is only measured
	failure  error // why Write has failed
}

// newBackupFile begins a file. The caller calls close.
func newBackupFile(ctx context.Context, folder *backupFolder, measures bool) (*backupFile, error) {
	f := &backupFile{ctx: ctx, folder: folder, measures: measures, initial: folder.space().room}
	folder.quota = unlimited
	var err error
	if f.draft, err = newfile.Create(folder.dir); measures && lacksRoom(err) {
		f.shortage = err
	} else if err != nil {
		return nil, err
	}
	return f, nil
}

func (f *backupFile) Write(p []byte) (int, error) {
	if f.shortage == nil && f.failure == nil {
		f.store(p)
	}
	if f.failure != nil {
		return 0, f.failure
	}
	return len(p), nil
}

func (f *backupFile) store(p []byte) {
	if end := f.written + int64(len(p)); end > f.checked {
		s := f.folder.space()
		f.checked = min(s.allocated(f.written)+s.room, f.initial, end+spaceCheckBytes)
		if end > f.checked {
			f.stop(f.noRoomError(s))
			return
		}
	}
	n, err := f.draft.Write(p)
	f.written += int64(n)
	if lacksRoom(err) {
		f.folder.quota = f.written
		f.stop(err)
	} else {
		f.failure = err
	}
}

func (f *backupFile) noRoomError(s backupSpace) error {
	return fmt.Errorf("%s has no room for the backup; %s", f.folder.dir, s.reserveAdvice())
}

// stop ends the writing for lack of room. Deleting a terabyte can take longer than the node waits
// for its client, so that happens in the background.
func (f *backupFile) stop(shortage error) {
	if !f.measures {
		f.failure = shortage
		return
	}
	f.shortage = shortage
	f.release.Go(func() {
		before := f.folder.space().room
		f.draft.Discard()
		f.folder.awaitRelease(f.ctx, before, f.written, f.initial) // If it is late, makeRoom sees less room.
	})
}

// finish syncs a complete backup of the given size, unless it was only measured.
func (f *backupFile) finish(size int64) error {
	if s := f.folder.space(); f.shortage == nil && s.room < 0 { // Another program has written since the last look.
		f.stop(f.noRoomError(s))
	}
	if f.shortage == nil && f.failure == nil {
		err := f.draft.Finish()
		if !lacksRoom(err) {
			return err
		}
		f.stop(err)
	}
	if lacksRoom(f.shortage) && f.folder.quota == unlimited {
		f.folder.quota = size - 1 // The draft could not be created or synced, which does not tell how much is missing.
	}
	return f.failure
}

func (f *backupFile) close() {
	f.release.Wait()
	if f.draft != nil {
		f.draft.Discard()
	}
}
