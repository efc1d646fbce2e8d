package node

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const roomEvery = time.Second // between two looks at how full the drives are

// metadataRoom is what a drive still takes of metadata, which it shares with shards. A store that has no room to write its
// tables stands still, with all groups on the drive, and cannot even take the deletes that would help. So bodies are refused where
// shards are, and rows of their own at half of that reserve; what is left is for deletes and for the store's own work.
type metadataRoom struct {
	takes atomic.Int32 // the most that a command may add (metadata.Growth)
	gone  atomic.Bool  // the folder vanished: what is written now is found by nobody
}

// full implements host.Config.Full.
func (r *metadataRoom) full() uint8 { return uint8(metadata.GrowsBody) - uint8(r.takes.Load()) }

// admit implements host.Config.Admit. Group 0 is small, and needed to make room.
func (r *metadataRoom) admit(g ident.Group, data []byte, others uint8) error {
	if g != 0 && r.gone.Load() { // group 0 has to hear of it, and gives the group another replica where there is a drive for it
		return oerr.Errorf("node.room", oerr.Unavailable, "the folder with the metadata of group %d is gone", g)
	}
	full := max(r.full(), others) // each member writes what is admitted here
	if full > 0 && g != 0 && uint8(metadata.GrowthOf(data))+full > uint8(metadata.GrowsBody) {
		return oerr.Errorf("node.room", oerr.DriveFull, "a drive with the metadata of group %d is full", g)
	}
	return nil
}

// look takes in how many bytes are free and says whether the ballast is needed.
func (r *metadataRoom) look(free, reserve int64) (ballast bool) {
	takes := metadata.GrowsBody
	switch {
	case free < reserve/2:
		takes = metadata.GrowsNot
	case free < reserve:
		takes = metadata.GrowsRows
	}
	r.takes.Store(int32(takes))
	return free < reserve/4
}

// watchRoom keeps looking. The ballast of a drive is given up when deletes alone have used up what was left; the next start
// makes it again.
func (n *node) watchRoom(ctx context.Context) {
	given := map[ident.Drive]bool{}
	for {
		for _, s := range n.store.Status() {
			r := n.replicas.rooms[s.Drive]
			if r == nil || s.Capacity == 0 { // a drive that cannot be asked is not full
				continue
			}
			if !r.look(s.Free, s.Reserve) || given[s.Drive] {
				continue
			}
			given[s.Drive] = true
			err := n.store.ReleaseBallast(s.Drive)
			n.metrics.Event("ballast_released")
			n.cfg.Log.Warn("a drive is completely full: its ballast file was released so that deletes can continue", "drive", s.Drive, "free", s.Free, "error", err)
		}
		if !pause(ctx, roomEvery) {
			return
		}
	}
}
