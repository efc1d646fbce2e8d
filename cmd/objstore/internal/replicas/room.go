package replicas

import (
	"sync/atomic"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// metadataRoom limits the metadata that a nearly full drive accepts. A store without space for its tables stalls every group on
// the drive, and cannot even apply deletes. Inline bodies are therefore refused when the reserve is reached, like shards, and
// other new rows at half of the reserve. The rest is for deletes and compaction.
type metadataRoom struct {
	takes atomic.Int32 // the largest metadata.Growth that a command may have
}

// full implements host.Config.Full.
func (r *metadataRoom) full() uint8 { return uint8(metadata.GrowsBody) - uint8(r.takes.Load()) }

// admit implements host.Config.Admit. Group 0 is exempt: it is small, and making room depends on it.
func (r *metadataRoom) admit(g ident.Group, data []byte, others uint8) error {
	full := max(r.full(), others) // every member stores what the leader admits
	if full > 0 && g != 0 && uint8(metadata.GrowthOf(data))+full > uint8(metadata.GrowsBody) {
		return oerr.Errorf("node.room", oerr.DriveFull, "a drive with the metadata of group %d is full", g)
	}
	return nil
}

// look records the free bytes and reports whether the ballast is needed.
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

// SetFree tells a drive's host how many bytes are free. It reports whether the drive is so full that it needs its ballast.
func (h *Hosts) SetFree(id ident.Drive, free, reserve int64) (ballast bool) {
	room := new(metadataRoom) // a store that ran out of space is closed, and needs the ballast most
	if d := h.drive(id); d != nil {
		room = d.room
	}
	return room.look(free, reserve)
}
