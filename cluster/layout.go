package cluster

import (
	"slices"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// MaxTablePGs bounds the table, which grows beyond MaxPGs when the cluster grows or gets a new profile.
const MaxTablePGs = 4 * MaxPGs

// applyLayout applies the commands that change where data belongs.
func (s *State) applyLayout(cmd *Command) CommandResult {
	if s.head.Format < format.Moves {
		return refuse(oerr.NotImplemented, "%s: needs format level %d", cmd.Op, format.Moves)
	}
	if cmd.Op == OpSetRack || cmd.Op == OpSetMaintenance {
		return s.applyNodeOption(cmd)
	}
	if !s.head.Formed {
		return refuse(oerr.Unavailable, "%s: the cluster is not formed", cmd.Op)
	}
	switch cmd.Op {
	case OpStartMoves:
		return s.applyStartMoves(cmd)
	case OpFinishMoves:
		return s.applyFinishMoves(cmd)
	case OpAddSources:
		return s.applyAddSources(cmd)
	case OpCancelMoves:
		return s.applyCancelMoves()
	case OpDriveMode:
		return s.applyDriveMode(cmd)
	case OpDriveHealth:
		return s.applyDriveHealth(cmd)
	case OpAddPGs, OpRestorePGs:
		return s.applyAddPGs(cmd)
	default:
		return s.applySetProfile(cmd)
	}
}

func (s *State) applyNodeOption(cmd *Command) CommandResult {
	if cmd.Node == nil || s.view.Nodes[cmd.Node.ID] == nil || s.view.Nodes[cmd.Node.ID].Removed {
		return refuse(oerr.InvalidArgument, "%s: the node is not a member", cmd.Op)
	}
	next := *s.view.Nodes[cmd.Node.ID]
	if cmd.Op == OpSetRack && cmd.Node.Rack == "" && s.view.RequiresRack() {
		return refuseEmptyRack()
	}
	if cmd.Op == OpSetMaintenance {
		next.Maintenance = cmd.Node.Maintenance
	} else if next.Rack = cmd.Node.Rack; next.Rack != "" && !nodeName(next.Rack) {
		return refuse(oerr.InvalidArgument, "set rack: invalid name %s", quoteShort(next.Rack))
	}
	s.putNode(&next)
	return CommandResult{Node: next.ID}
}

// applyDriveMode changes all of the drives or none. It raises the map epoch, so that no plan or safety check that missed
// the change takes effect after it. A command with Epoch 0 was not checked against the map.
func (s *State) applyDriveMode(cmd *Command) CommandResult {
	if int(cmd.Mode) >= len(driveModes) {
		return refuse(oerr.InvalidArgument, "drive mode: unknown mode %d", uint8(cmd.Mode))
	}
	if cmd.Epoch != 0 && cmd.Epoch != s.head.Epoch {
		return refuse(oerr.StaleEpoch, "drive mode: checked at map epoch %d, but the map is at %d", cmd.Epoch, s.head.Epoch)
	}
	for _, id := range cmd.DriveIDs {
		if d := s.view.Drives[id]; d == nil || d.State == DriveRemoved {
			return refuse(oerr.InvalidArgument, "drive mode: drive %d is not in the cluster", id)
		}
	}
	changed := false
	for _, id := range cmd.DriveIDs {
		if next := *s.view.Drives[id]; next.Mode != cmd.Mode {
			next.Mode, changed = cmd.Mode, true
			s.putDrive(&next)
		}
	}
	if changed {
		s.putMoved(nil)
	}
	return CommandResult{}
}

// applyDriveHealth skips drives that were replaced or removed since they were judged. A drive does not go out while its
// node is in maintenance.
func (s *State) applyDriveHealth(cmd *Command) CommandResult {
	for _, judged := range cmd.Drives {
		if !s.view.Current(judged.ID, judged.Incarnation) {
			continue
		}
		next := *s.view.Drives[judged.ID]
		next.DownSince, next.Out = judged.DownSince, judged.Out && (next.Out || !s.view.Nodes[next.Node].Maintenance)
		if s.view.Drives[judged.ID].Out && !next.Out {
			next.Sweep = s.view.Index // it has missed deletes
		}
		if judged.Capacity != 0 && s.head.Format >= format.ResizedDrives { // older releases ignore it
			next.Capacity = judged.Capacity
		}
		if drivePath(judged.Path) && s.head.Format >= format.DrivePaths { // likewise
			next.Path = judged.Path
		}
		s.putDrive(&next)
	}
	return CommandResult{}
}

// applyAddPGs appends all of the PGs or none. It needs no new map epoch: a node that meets an unknown PG refreshes its map.
// During a recovery, records may still use the next numbers. Only OpRestorePGs appends then, and it may use failed drives.
func (s *State) applyAddPGs(cmd *Command) CommandResult {
	restore := cmd.Op == OpRestorePGs
	if restore && !s.view.Recovering() {
		return refuse(oerr.PreconditionFailed, "restore placement groups: no recovery is open")
	}
	if !restore && s.view.Recovering() {
		return refuse(oerr.PreconditionFailed, "add placement groups: a recovery is open; end it with objstore admin recovery finish")
	}
	if restore && slices.ContainsFunc(cmd.PGs, s.view.hasRetired) {
		return s.reopenPGs(cmd.PGs)
	}
	have := len(s.view.PGs)
	if len(cmd.PGs) == 0 || have+len(cmd.PGs) > MaxTablePGs {
		return refuse(oerr.InvalidArgument, "add placement groups: cannot add %d to %d", len(cmd.PGs), have)
	}
	last := s.view.PGs[have-1]
	for i, p := range cmd.PGs {
		if int(p.ID) != have+i {
			return refuse(oerr.StaleEpoch, "add placement groups: the next is %d, not %d", have+i, p.ID)
		}
		if !restore && s.view.Retirement(p.Profile) != nil {
			return refuseRetiring("add placement groups", p.Profile)
		}
		continues := p.Set == last.Set && p.Profile == last.Profile
		shaped := (p.State == PGOpen && len(p.Drives) == p.Profile.N()) || (restore && p.State == PGRetired && len(p.Drives) == 0)
		if p.Profile.K == 0 || p.Profile.N() > maxShards || !shaped || len(p.Moves) > 0 || (p.Set != p.ID && !continues) {
			return refuse(oerr.InvalidArgument, "add placement groups: group %d is malformed", p.ID)
		}
		for slot, id := range p.Drives {
			if d := s.view.Drives[id]; d == nil || d.State == DriveRemoved || (!restore && !d.TakesData()) || slices.Contains(p.Drives[:slot], id) {
				return refuse(oerr.PreconditionFailed, "add placement groups: group %d cannot use drive %d", p.ID, id)
			}
		}
		last = p
	}
	for _, p := range cmd.PGs {
		if p.State == PGOpen {
			p.State = s.view.liveState(p.Profile)
		}
		s.putPG(PG{ID: p.ID, Profile: p.Profile, Epoch: firstEpoch, Drives: p.Drives, Set: p.Set, State: p.State})
	}
	return CommandResult{}
}

func (s *State) applySetProfile(cmd *Command) CommandResult {
	if s.view.Retirement(cmd.Profile) != nil {
		return refuseRetiring("set profile", cmd.Profile)
	}
	if !s.view.hasOpenPG(cmd.Profile) {
		return refuse(oerr.PreconditionFailed, "set profile: no placement group has profile %s", cmd.Profile)
	}
	h := s.head
	h.Profile = cmd.Profile
	s.setHead(h)
	return CommandResult{}
}

// keepEmptyDrivesEmpty puts the drives that joined without getting data on standby, so that an upgrade moves nothing.
func (s *State) keepEmptyDrivesEmpty() {
	loads := s.view.Loads()
	for _, id := range sortedKeys(s.view.Drives) {
		if d := *s.view.Drives[id]; d.State != DriveRemoved && loads[id].Slots == 0 {
			d.Mode = ModeStandby
			s.putDrive(&d)
		}
	}
}
