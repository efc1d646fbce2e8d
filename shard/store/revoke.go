package store

import (
	"errors"

	"objstore/internal/oerr"
)

var errRevoked = oerr.E("store.fs", oerr.Unavailable, errors.New("the drive was closed"))

// revocation is closed when a drive may no longer use its path.
type revocation <-chan struct{}

func (r revocation) check() error {
	select {
	case <-r:
		return errRevoked
	default:
		return nil
	}
}

// revocableFS refuses to open, remove or rename files once it is revoked. Open files keep working.
type revocableFS struct {
	FS
	revoked revocation
}

func (r revocableFS) Open(path string, flags int) (File, error) {
	if err := r.revoked.check(); err != nil {
		return nil, err
	}
	return r.FS.Open(path, flags)
}

func (r revocableFS) Remove(path string) error {
	if err := r.revoked.check(); err != nil {
		return err
	}
	return r.FS.Remove(path)
}

func (r revocableFS) Rename(from, to string) error {
	if err := r.revoked.check(); err != nil {
		return err
	}
	return r.FS.Rename(from, to)
}
