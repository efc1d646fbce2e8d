package replicas

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

// OldestWrite returns for how long a drive's host has been waiting for a write, or 0.
func (h *Hosts) OldestWrite(id ident.Drive) time.Duration {
	if d := h.drive(id); d != nil {
		return d.OldestWrite()
	}
	return 0
}

// ReadMap publishes the committed cluster map in a closed store, and starts no replica. A node whose
// replicas of group 0 may not run still needs the map to authenticate and advise its operator.
func (h *Hosts) ReadMap(f folder.Folder) error {
	machine := cluster.NewMachine(cluster.MachineConfig{})
	store, err := host.OpenOffline(host.Config{Dir: filepath.Join(f.Dir, folder.MetaDir),
		StateMachines: func(ident.Group) host.StateMachine { return machine }}, true)
	if err != nil {
		return err
	}
	var v *cluster.View
	err = store.ViewCommitted(0, func(rows host.Reader) (err error) {
		v, err = cluster.LoadView(rows)
		return err
	})
	if err = errors.Join(err, store.Close()); err == nil && v != nil {
		h.cfg.OnView(v)
	}
	return err
}

// lateOpen returns an error if an open that timed out still hangs, or has failed since. The kernel
// reports a failed sync only once, so another open would not see it.
func (h *Hosts) lateOpen(f folder.Folder) error {
	late, ok := h.late.Load(f.DriveUUID)
	if !ok {
		return nil
	}
	select {
	case err := <-late.(chan error):
		h.late.Delete(f.DriveUUID)
		return err
	default:
		return oerr.Errorf("replicas.open", oerr.Unavailable, "the store has still not opened: %w", os.ErrDeadlineExceeded)
	}
}
