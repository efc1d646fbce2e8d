package store

import (
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// FenceDeletes makes a drive refuse deletes from maps older than epoch with StaleEpoch, until the drive is closed. If a
// later Stat finds a shard, no such delete removes it. The fence never goes back.
func (s *Store) FenceDeletes(drive ident.Drive, epoch uint64) error {
	d := s.byID(drive)
	if d == nil {
		return oerr.Errorf("store.epoch", oerr.Unavailable, "drive %d is not on this node", drive)
	}
	for {
		old := d.minDelete.Load()
		if epoch <= old || d.minDelete.CompareAndSwap(old, epoch) {
			return nil
		}
	}
}

func (d *drive) admitDelete(ref *shard.Ref) error {
	if least := d.minDelete.Load(); ref.Epoch < least {
		return oerr.Errorf("store.delete", oerr.StaleEpoch, "drive %d: delete with map epoch %d, but shards moved here at %d", ref.Drive, ref.Epoch, least)
	}
	return nil
}
