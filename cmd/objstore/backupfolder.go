package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"objstore/cmd/objstore/internal/newfile"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

const (
	datedBackup = "objstore-20060102T150405Z.backup" // a time layout; such names sort by age

	// abandonedAfter is when an unfinished file counts as that of a killed command. A backup fails after two minutes without data.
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

// pruneBackups deletes the dated backups of a cluster that precede newest in its folder, until keep remain with newest. It returns
// their paths.
//
// A folder may also hold the last backups of a cluster that has been created anew, or files dated by a wrong clock. Neither are
// deleted, and neither count, so they cannot displace a recent backup.
func pruneBackups(newest string, cluster ident.ID, keep int) (removed []string, _ error) {
	dir := filepath.Dir(newest)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	errs := []error{newfile.RemoveAbandoned(dir, abandonedAfter)}
	kept := 1
	for _, entry := range slices.Backward(entries) {
		if _, err := time.Parse(datedBackup, entry.Name()); err != nil || entry.Name() >= filepath.Base(newest) {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		if of, err := clusterOfBackup(path); err != nil || of != cluster {
			continue
		}
		if kept < keep {
			kept++
		} else if err := os.Remove(path); err != nil {
			errs = append(errs, err)
		} else {
			removed = append(removed, path)
		}
	}
	return removed, errors.Join(errs...)
}
