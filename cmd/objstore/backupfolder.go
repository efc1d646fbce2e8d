package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"

	"objstore/cmd/objstore/internal/newfile"
	"objstore/internal/backup"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

const (
	datedBackup = "objstore-20060102T150405Z.backup" // a time layout; such names sort by age

	// stalledAfter is when an unfinished backup of this cluster counts as that of a killed command, on a file system
	// without locks. A backup fails after two minutes without data.
	stalledAfter = 3 * time.Minute
	// abandonedAfter is the same for any other unfinished file.
	abandonedAfter = 24 * time.Hour
)

// nextBackupPath returns an unused, dated name in dir.
func nextBackupPath(ctx context.Context, dir string) string {
	for {
		path := filepath.Join(dir, time.Now().UTC().Format(datedBackup))
		if _, err := os.Lstat(path); err != nil || !retry.Pause(ctx, time.Second) {
			return path
		}
	}
}

// backupFolder decides which files a backup deletes.
//
// A folder may also hold other programs' files, links, and the last backups of a cluster that has
// been created anew. A cluster's own backups are the regular files that have a dated name and its ID
// in their header. Only those, and the leftovers of killed commands, are ever deleted.
//
// Invariant: a run deletes an undamaged backup only after it has itself verified one with a later
// name. The newest good backup therefore survives, even if several runs share the folder.
type backupFolder struct {
	env     env
	dir     string
	minFree int64 // or autoSize
	began   time.Time
	// probeLock is newfile.ProbeLock, except in tests.
	probeLock func(path string) error

	// quota is the room that the last attempt had, if the file system refused more although it
	// showed free space. Deleted files add to it. Otherwise it is unlimited.
	quota int64
	// limited is set once a quota has made this run delete a file.
	limited bool
	removed []string // the paths of the deleted backups
}

func newBackupFolder(e env, dir string, minFree int64) *backupFolder {
	return &backupFolder{env: e, dir: dir, minFree: minFree, began: time.Now(), probeLock: newfile.ProbeLock, quota: unlimited}
}

func (f *backupFolder) path(file fs.FileInfo) string { return filepath.Join(f.dir, file.Name()) }

// list returns the cluster's own backups, oldest first, and the leftovers of killed commands.
func (f *backupFolder) list(cluster ident.ID) (backups, leftovers []fs.FileInfo, _ error) {
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return nil, nil, err
	}
	own := func(file fs.FileInfo) bool {
		of, err := clusterOfBackup(f.path(file))
		return err == nil && of == cluster
	}
	for _, entry := range entries {
		file, err := entry.Info()
		if err != nil || !file.Mode().IsRegular() {
			continue
		}
		if _, err := time.Parse(datedBackup, file.Name()); err == nil && own(file) {
			backups = append(backups, file)
		}
		idle := f.began.Sub(file.ModTime())
		if newfile.IsDraft(file.Name()) && (idle > abandonedAfter || own(file)) && f.isDead(file) {
			leftovers = append(leftovers, file)
		}
	}
	return backups, leftovers, nil
}

// isDead reports whether no command is writing a draft.
func (f *backupFolder) isDead(draft fs.FileInfo) bool {
	if err := f.probeLock(f.path(draft)); err == nil || errors.Is(err, syscall.EWOULDBLOCK) {
		return err == nil
	}
	wrongClock := time.Until(draft.ModTime()) > abandonedAfter
	return f.began.Sub(draft.ModTime()) > stalledAfter || wrongClock
}

// remove deletes a backup or a leftover. Another run may have been faster.
func (f *backupFolder) remove(file fs.FileInfo) error {
	if err := os.Remove(f.path(file)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if _, err := time.Parse(datedBackup, file.Name()); err == nil {
		f.removed = append(f.removed, f.path(file))
	}
	return nil
}

// prune deletes the backups that precede the one just saved, until keep remain with it. Files that a
// wrong clock has dated later do not count, so they cannot displace a recent backup. Nor do files
// that were cut short.
func (f *backupFolder) prune(cluster ident.ID, saved string, keep int) error {
	backups, leftovers, err := f.list(cluster)
	older := slices.DeleteFunc(backups, func(file fs.FileInfo) bool { return file.Name() >= saved })
	for kept := 1; kept < keep && len(older) > 0; older = older[:len(older)-1] {
		if file := older[len(older)-1]; f.isComplete(file) {
			kept++
		} else {
			fmt.Fprintf(f.env.err, "warning: %s is incomplete, so --keep does not count it\n", f.path(file))
		}
	}
	errs := []error{err, f.forgetFreedNothing()}
	for _, file := range slices.Concat(leftovers, older) {
		errs = append(errs, f.remove(file))
	}
	return errors.Join(errs...)
}

func (f *backupFolder) isComplete(file fs.FileInfo) bool {
	r, err := os.Open(f.path(file))
	if err != nil {
		return false
	}
	defer r.Close() //nolint:errcheck // only read
	return backup.EndsWithSignature(r, file.Size())
}

// capacity returns how many backups like the one just saved the folder has room for.
func (f *backupFolder) capacity(cluster ident.ID, size int64) (int, error) {
	backups, _, err := f.list(cluster)
	if err != nil || f.limited {
		return len(backups), err
	}
	s := f.space()
	bytes := s.room
	for _, file := range backups {
		bytes += s.allocated(file.Size())
	}
	return int(max(min(bytes/s.allocated(size), int64(len(backups))+s.files, math.MaxInt32), 1)), nil
}

// makeRoom deletes files until a backup of the given size fits, and if possible the margin too. If it
// would not fit even then, makeRoom deletes no backup.
func (f *backupFolder) makeRoom(ctx context.Context, cluster ident.ID, size, margin int64) error {
	backups, leftovers, err := f.list(cluster)
	if err != nil {
		return err
	}
	if err := f.removeUntil(ctx, leftovers, size+margin); err != nil || f.room() >= size+margin {
		return err
	}
	// If a backup is dated in the future, either its clock or ours is wrong, so the newest on each side
	// of the present may be the newest of all. The others in the future are older in both cases than
	// what this clock has dated last, and would otherwise stay for good.
	now := time.Now().UTC().Format(datedBackup)
	split := len(backups)
	for split > 0 && backups[split-1].Name() > now {
		split--
	}
	future, newestFuture := f.expendable(ctx, backups[split:])
	past, newestPast := f.expendable(ctx, backups[:split])
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	victims := slices.Concat(future, past)
	s := f.space()
	possible := f.room()
	for _, file := range victims {
		possible += s.allocated(file.Size())
	}
	if possible < size {
		return f.noRoomError(size, possible, newestPast, newestFuture)
	}
	if f.room() < size {
		if err := f.checkFreedNothing(size); err != nil {
			return err
		}
	}
	err = f.removeUntil(ctx, victims, min(size+margin, possible))
	if err == nil || f.room() >= size {
		return nil
	}
	if errors.Is(err, errFreedNothing) && ctx.Err() == nil {
		err = errors.Join(err, f.noteFreedNothing())
	}
	return err
}

func (f *backupFolder) room() int64 { return min(f.space().room, f.quota) }

// expendable returns the backups that may be deleted for room, in that order, and the name of the
// newest good one. A file that cannot be read is neither good nor damaged.
func (f *backupFolder) expendable(ctx context.Context, backups []fs.FileInfo) (victims []fs.FileInfo, newestGood string) {
	for i, file := range slices.Backward(backups) {
		err := readBackupFile(ctx, f.env, true, f.path(file), func(r *os.File, _ func(backup.Progress)) error {
			_, err := backup.Verify(r, backup.VerifyOptions{})
			return err
		})
		if errors.Is(err, backup.ErrDamaged) || errors.Is(err, backup.ErrTruncated) {
			victims = append(victims, file)
		} else if err == nil {
			victims = append(victims, backups[:i]...)
			newestGood = file.Name()
			break
		}
	}
	return slices.DeleteFunc(victims, hasOtherLinks), newestGood
}

// hasOtherLinks reports whether deleting the file would free nothing.
func hasOtherLinks(file fs.FileInfo) bool {
	st, ok := file.Sys().(*syscall.Stat_t)
	return ok && st.Nlink > 1
}

// removeUntil deletes files in order until there is the wanted room. It stops at the first whose
// space does not come back, so that a snapshot of the file system does not cost the whole history.
func (f *backupFolder) removeUntil(ctx context.Context, files []fs.FileInfo, want int64) error {
	for _, file := range files {
		if f.room() >= want {
			break
		}
		before := f.space()
		if err := f.remove(file); err != nil {
			return err
		}
		fmt.Fprintf(f.env.err, "Deleted %s to make room for the new backup.\n", f.path(file))
		if f.quota != unlimited {
			f.quota += before.allocated(file.Size())
			f.limited = true
		}
		if !f.awaitRelease(ctx, before.room, file.Size(), want) {
			return fmt.Errorf("deleting %s %w", f.path(file), errFreedNothing)
		}
	}
	return nil
}

func (f *backupFolder) noRoomError(size, possible int64, newestPast, newestFuture string) error {
	text := fmt.Sprintf("it needs %s, but %s has room for only %s", humanize.IBytes(uint64(size)), f.dir, humanize.IBytes(uint64(max(possible, 0))))
	if newestPast != "" || newestFuture != "" {
		text += " beside the newest backup, which is never deleted"
	}
	if newestPast != "" && newestFuture != "" {
		text += "; " + newestFuture + " is kept too, because it is dated in the future, so delete it if its date is wrong"
	}
	entries, _ := os.ReadDir(f.dir) // The error only loses a hint.
	if i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return newfile.IsDraft(e.Name()) }); i >= 0 {
		text += "; the unfinished file " + entries[i].Name() + " takes room too, so delete it if no command is writing it"
	}
	if f.quota < f.space().room {
		return errors.New(text + "; the file system refuses more, so check its quota and its inodes")
	}
	return errors.New(text + "; " + f.space().reserveAdvice())
}
