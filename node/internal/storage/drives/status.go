package drives

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"objstore/admin"
	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
	"objstore/shard/store"
)

// Values of admin.DriveInfo.State for a drive whose shard store is closed.
const (
	stateFailed  = "failed"
	stateOpening = "opening"
)

func message(err error) string {
	if err == nil {
		return ""
	}
	return oerr.StripOps(oerr.Message(err))
}

// Status describes the node's drives. The warnings are about data folders that hold none of them, such as an empty mount point.
func (m *Manager) Status() (drives []admin.DriveInfo, warnings []string) {
	open := map[ident.Drive]store.Status{}
	for _, s := range m.cfg.Shards.Status() {
		open[s.Drive] = s
	}
	v := m.cfg.Source.View()
	for _, d := range m.all() {
		doubted := d.doubt.Load() != nil
		s := d.snapshot()
		if s.removed {
			continue
		}
		f := s.Folder
		if f.Drive == 0 && !errors.Is(s.Err, folder.ErrUnformatted) {
			for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
				if v.Drives[id].Node == m.cfg.Self && m.find(id) == d {
					f.Drive, f.Incarnation = id, v.Drives[id].Incarnation
				}
			}
		}
		if f.Drive == 0 || s.obsolete() {
			if !s.Added { // the cluster map shows whether its drive is missing
				warnings = append(warnings, m.unusedFolder(v, s))
			}
			continue
		}
		info := admin.DriveInfo{ID: uint32(f.Drive), Node: uint32(m.cfg.Self), Incarnation: uint32(f.Incarnation), Path: f.Dir,
			State: stateFailed, Unreadable: true, Cause: message(s.fault()), Refilling: s.refilling && !s.precaution}
		failure := m.failure(f, s.returned)
		if failure != nil {
			info.PermanentFence, info.Cause = failure.Metadata, cmp.Or(info.Cause, failure.Cause)
		}
		if info.Remount = s.remountStep(v, failure); info.Remount != "" {
			info.MountPoint = s.mount.Point
		}
		if st, ok := open[f.Drive]; ok && s.shardsOpen {
			info.State = st.State
			info.Unreadable = false
			info.Cause = cmp.Or(info.Cause, st.Cause)
			info.CapacityBytes, info.FreeBytes = uint64(max(st.Capacity, 0)), uint64(max(st.Free, 0))
			info.Unverified = (!s.startNoted || doubted || (s.refilling && s.precaution)) && s.broken() == nil
			info.ReserveBytes, info.NoInodes = uint64(max(st.Reserve, 0)), st.NoInodes
			info.Shards = uint64(max(st.Shards, 0))
			info.ShardBytes = uint64(max(st.Used, 0))
			info.DirectIO = st.DirectIO
			if stall := m.stall(st); stall != "" && s.broken() == nil {
				info.State = admin.StateStalled
				info.Cause = stall
				info.MetadataFault = stall
			}
		}
		switch {
		case s.opening && s.Err == nil:
			info.State = stateOpening
		case timedOut(s.fault()):
			info.State = admin.StateStalled
		case info.State == "ok":
			info.State = cluster.DriveActive.String()
		}
		if !s.metaOpen || s.damage != nil {
			info.MetadataFault = cmp.Or(message(cmp.Or(s.damage, s.metaErr)), "the metadata store is not open")
		}
		drives = append(drives, info)
	}
	return drives, warnings
}

func (m *Manager) unusedFolder(v *cluster.View, s *state) string {
	text := "a folder on its command line holds no drive in use: " + message(s.Err)
	if n := v.Nodes[m.cfg.Self]; n != nil && errors.Is(s.Err, folder.ErrUnformatted) && !mapsPath(v, n.ID, s.Dir) {
		text += fmt.Sprintf("; if it is a new drive, run objstore admin drive add %s --path %s", n.Name, shellword.Quote(s.Dir))
	}
	return text
}

// Stats returns the metrics of each drive. A drive that is not open counts as fenced.
func (m *Manager) Stats() []metrics.DriveStats {
	counters := map[ident.Drive]store.Metrics{}
	for _, c := range m.cfg.Shards.Metrics() {
		counters[c.Drive] = c
	}
	drives, _ := m.Status()
	out := make([]metrics.DriveStats, 0, len(drives))
	for _, d := range drives {
		c := counters[ident.Drive(d.ID)]
		out = append(out, metrics.DriveStats{Drive: d.ID, Path: d.Path, CapacityBytes: d.CapacityBytes, FreeBytes: d.FreeBytes, Shards: d.Shards,
			ShardBytes: d.ShardBytes, Fenced: c.Fenced || d.State == stateFailed, Stuck: c.Stuck, Reads: uint64(c.Reads), ReadBytes: uint64(c.ReadBytes),
			DirectReadBytes: uint64(c.DirectReadBytes),
			Writes:          uint64(c.ShardsWritten), WriteBytes: uint64(c.WrittenBytes), Syncs: uint64(c.Syncs), SyncSeconds: c.SyncTime.Seconds(),
			Errors: uint64(c.ReadErrors + c.WriteErrors), Rejected: uint64(c.Rejected)})
	}
	return out
}

// Open lists the folders whose shard store is open.
func (m *Manager) Open() []folder.Folder {
	var open []folder.Folder
	for _, d := range m.all() {
		if s := d.snapshot(); s.shardsOpen {
			open = append(open, s.Folder)
		}
	}
	return open
}
