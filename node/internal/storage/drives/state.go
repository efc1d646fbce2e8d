package drives

import (
	"cmp"
	"errors"
	"io/fs"
	"syscall"

	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
)

// state is what is known about one data folder. The shard store and the metadata store fail separately.
type state struct {
	folder.Entry
	opening    bool
	shardsOpen bool
	metaOpen   bool
	shardErr   error        // why the shard store is closed, or takes no writes
	metaErr    error        // why the metadata store is closed
	damage     error        // the corruption for which the metadata store will be erased
	startNoted bool         // folder.StartsFile has this start
	refilling  bool         // an inventory has to find the drive's missing shards
	precaution bool         // that inventory has no evidence that any are missing
	verifying  bool         // that inventory reads every shard
	rechecked  bool         // such an inventory was requested since the drive was opened
	returned   uint64       // see folder.Folder.Returned
	mount      folder.Mount // on which the drive was opened
	unmounted  bool         // the drive is broken, and that mount has left its path
	adding     bool         // Add has prepared the folder, which is not formatted yet
	removed    bool         // the folder's drive was removed from the cluster, so the folder's condition does not matter
}

// fixable reports whether an error says nothing about the drive's health. Such a drive is not fenced, and is tried again.
func fixable(err error) bool {
	switch oerr.KindOf(err) {
	case oerr.InvalidArgument, oerr.Busy, oerr.NotImplemented, oerr.WrongIncarnation:
		return true
	default:
		return errors.Is(err, folder.ErrUnformatted) || noSpace(err) || errors.Is(err, fs.ErrPermission) || oerr.Exhausted(err) || timedOut(err)
	}
}

// noSpace reports whether an error is a lack of free bytes or inodes.
func noSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// obsolete reports whether the cluster has given this folder's drive to another folder.
func (s *state) obsolete() bool { return oerr.Is(s.Err, oerr.WrongIncarnation) }

// unavailable returns the fixable error that keeps the drive or one of its stores closed.
func (s *state) unavailable() error {
	for _, err := range []error{s.Err, s.shardErr, s.metaErr} {
		if err != nil && fixable(err) {
			return err
		}
	}
	return nil
}

// broken returns the error for which the drive must be fenced. Corrupt metadata is not among them, because it can be recreated.
func (s *state) broken() error {
	switch {
	case s.Err != nil && !fixable(s.Err):
		return s.Err
	case s.shardErr != nil && (s.shardsOpen || !fixable(s.shardErr)):
		return s.shardErr
	case s.metaErr != nil && !fixable(s.metaErr) && !oerr.IsCorrupt(s.metaErr):
		return s.metaErr
	}
	return nil
}

// fault returns the most important error of the drive, or nil if it is fully working.
func (s *state) fault() error { return cmp.Or(s.broken(), s.unavailable(), s.damage) }
