package replicas

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

// The levels of host.Config.Full. A store without space for its tables stalls every group on the drive, and cannot even
// apply deletes, so a drive stops growing in steps. A group goes by the level of its majority (metadata/host/room.go).
const (
	levelRoom     uint8 = 0
	levelNoBodies uint8 = 1           // at the reserve: inline bodies are refused, like shards
	levelNoRows         = host.NoRoom // at half of it: the rest is for deletes and compaction
)

// returnDelay is for how long a drive must have had room before it takes a group that it has had before. The group's own
// rows may be what filled it.
const returnDelay = time.Minute

// lowSpaceMargin is how far above its reserve a drive frees deleted metadata eagerly. Just above the reserve, it still
// refuses large shards.
const lowSpaceMargin = 1 << 30

// metadataRoom is how full a drive is. It outlives the drive's host, which closes when the last byte is used.
type metadataRoom struct {
	level  atomic.Uint32
	low    atomic.Bool            // host.Config.LowSpace
	noRows atomic.Pointer[period] // the latest at levelNoRows; nil if there was none
}

type period struct{ from, to time.Time }

// full implements host.Config.Full.
func (r *metadataRoom) full() uint8 { return uint8(r.level.Load()) }

// look records the free bytes.
func (r *metadataRoom) look(free, reserve int64, now time.Time) {
	level := levelRoom
	switch {
	case free < reserve/2:
		level = levelNoRows
		p := period{now, now}
		if r.full() == levelNoRows {
			p.from = r.noRows.Load().from
		}
		r.noRows.Store(&p)
	case free < reserve:
		level = levelNoBodies
	}
	r.level.Store(uint32(level))
	// A drive without inodes reports no free byte. An early flush would fail there, and close the stores.
	r.low.Store(free > 0 && free < reserve+lowSpaceMargin)
}

// fullFor reports whether the drive has been at levelNoRows for this long.
func (r *metadataRoom) fullFor(d time.Duration, now time.Time) bool {
	return r.full() == levelNoRows && now.Sub(r.noRows.Load().from) >= d
}

// takesReplica reports whether the drive may get a new replica of a metadata group.
func (r *metadataRoom) takesReplica(hadGroup bool, now time.Time) bool {
	p := r.noRows.Load()
	return r.full() < levelNoRows && (!hadGroup || p == nil || now.Sub(p.to) >= returnDelay)
}

// admit implements host.Config.Admit. Group 0 is exempt: it is small, and making room depends on it.
func admit(g ident.Group, data []byte, level uint8) error {
	if level == levelRoom || g == 0 {
		return nil
	}
	if growth := metadata.GrowthOf(data); growth == metadata.GrowsNot || (growth == metadata.GrowsRows && level < levelNoRows) {
		return nil
	}
	return oerr.Errorf("node.room", oerr.DriveFull, "too many drives with the metadata of group %d are full", g)
}

func (h *Hosts) room(id ident.Drive) *metadataRoom {
	r, _ := h.rooms.LoadOrStore(id, new(metadataRoom))
	return r.(*metadataRoom)
}

// SetFree records how many bytes a drive has free. It reports whether the drive is so full that it needs its ballast.
func (h *Hosts) SetFree(id ident.Drive, free, reserve int64) (ballast bool) {
	h.room(id).look(free, reserve, time.Now())
	return free < reserve/4
}

// leaveFullDrives retires the metadata replicas that have lagged on a full drive for OBJ_REBUILD_AFTER, so that the
// controller recreates them where there is room. That restores the groups' redundancy. It is also the only way to free a
// drive that its own rows have filled, because a replica that gets no entries applies no deletes.
func (k *Keeper) leaveFullDrives(ctx context.Context, v *cluster.View, now time.Time) error {
	cfg := &k.hosts.cfg
	after := cfg.Settings.RebuildAfter
	if after == 0 || v.Recovering() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	var errs []error
	for _, d := range v.Drives {
		if d.Node != cfg.Self || d.State != cluster.DriveActive || !k.hosts.room(d.ID).fullFor(after, now) {
			continue
		}
		var list []cluster.RetiredReplica
		for _, r := range Recorded(v, folder.Folder{Drive: d.ID, Incarnation: d.Incarnation}) {
			if r.Group == 0 || r.Replica.Retired {
				continue
			}
			if s, err := k.changer.Status(ctx, r.Group); err == nil && hasRoomWithout(&s, r.Replica.ID) {
				list = append(list, cluster.RetiredReplica{Group: r.Group, ID: r.Replica.ID})
			}
		}
		if len(list) == 0 {
			continue
		}
		_, err := k.source.Exec(ctx, &cluster.Command{Op: cluster.OpRetireReplicas, RequestID: ident.New(),
			Drive: &cluster.Drive{ID: d.ID, Incarnation: d.Incarnation}, Retire: list})
		errs = append(errs, err)
		if err == nil {
			cfg.Event("replicas_retired")
			cfg.Log.Warn("a drive stays full; its metadata replicas will be recreated where there is room", "drive", d.ID, "replicas", len(list))
		}
	}
	return errors.Join(errs...)
}

// hasRoomWithout reports whether a majority of the voters of leader s responds and has room, not counting one replica.
func hasRoomWithout(s *host.GroupStatus, id uint64) bool {
	voters, others := 0, 0
	for _, m := range s.Members {
		if m.Learner {
			continue
		}
		voters++
		if m.Replica != id && s.Full[m.Replica] < levelNoRows && !slices.Contains(s.Silent, m.Replica) {
			others++
		}
	}
	return others > voters/2
}
