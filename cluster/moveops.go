package cluster

import (
	"cmp"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// applyStartMoves gives slots to other drives under one new map epoch. It starts all of the moves or none. The planner
// chooses failure domains; the epoch proves that it saw the present table.
func (s *State) applyStartMoves(cmd *Command) CommandResult {
	if len(cmd.Moves) == 0 || len(cmd.Moves) > MaxMovesPerCommand {
		return refuse(oerr.InvalidArgument, "start moves: %d moves, need 1 to %d", len(cmd.Moves), MaxMovesPerCommand)
	}
	if cmd.Epoch != s.head.Epoch {
		return refuse(oerr.StaleEpoch, "start moves: planned at map epoch %d, but the map is at %d", cmd.Epoch, s.head.Epoch)
	}
	changed := map[ident.PG]PG{}
	for _, m := range cmd.Moves {
		if int(m.PG) >= len(s.view.PGs) {
			return refuse(oerr.InvalidArgument, "start moves: unknown placement group %d", m.PG)
		}
		p, ok := changed[m.PG]
		if !ok {
			p = s.view.PGs[m.PG]
		}
		if res := s.checkMove(&p, m); res.Code != 0 {
			return res
		}
		p = s.moved(p, m, s.head.Epoch+1)
		if len(p.Move(m.Slot).Sources) > MaxMoveSources {
			return refuse(oerr.Busy, "start moves: slot %d of placement group %d has too many sources", m.Slot, m.PG)
		}
		changed[m.PG] = p
	}
	s.putMoved(changed)
	return CommandResult{}
}

func (s *State) checkMove(p *PG, m SlotMove) CommandResult {
	to := s.view.Drives[m.To]
	switch {
	case int(m.Reason) >= len(moveReasons):
		return refuse(oerr.InvalidArgument, "start moves: unknown reason %d", uint8(m.Reason))
	case int(m.Slot) >= len(p.Drives) || p.Drives[m.Slot] != m.From:
		return refuse(oerr.InvalidArgument, "start moves: slot %d of placement group %d is not on drive %d", m.Slot, m.PG, m.From)
	case to == nil || !to.TakesData():
		return refuse(oerr.PreconditionFailed, "start moves: drive %d takes no data", m.To)
	case slices.Contains(p.Drives, m.To):
		return refuse(oerr.InvalidArgument, "start moves: drive %d is already in placement group %d", m.To, m.PG)
	}
	return CommandResult{}
}

// moved returns a copy of p in which a slot is on its new drive. The old drive becomes the newest source.
func (s *State) moved(p PG, m SlotMove, epoch uint64) PG {
	sources := s.view.SourcesAfter(&p, m.Slot, m.To)
	p.Drives = slices.Clone(p.Drives)
	p.Drives[m.Slot] = m.To
	p.Moves = slices.DeleteFunc(slices.Clone(p.Moves), func(old Move) bool { return old.Slot == m.Slot })
	p.Moves = append(p.Moves, Move{Slot: m.Slot, Sources: sources, Epoch: epoch, Reason: m.Reason})
	slices.SortFunc(p.Moves, func(a, b Move) int { return cmp.Compare(a.Slot, b.Slot) })
	return p
}

// putMoved stores PGs whose moves have the next map epoch, and raises the epoch.
func (s *State) putMoved(changed map[ident.PG]PG) {
	h := s.head
	h.Epoch++
	s.setHead(h)
	for _, id := range sortedKeys(changed) {
		s.putPG(changed[id])
	}
}

// restartMoves returns p's moves after a drive was replaced. A move to that drive has lost its copies and starts again.
func restartMoves(p *PG, replaced ident.Drive, epoch uint64) []Move {
	moves := slices.Clone(p.Moves)
	for i := range moves {
		if m := &moves[i]; p.Drives[m.Slot] == replaced {
			m.Epoch, m.Done = epoch, nil
		}
	}
	return moves
}

// applyFinishMoves records one metadata group's part of some moves. A move ends when every group has done its part.
// Moves that have ended or started again are skipped.
func (s *State) applyFinishMoves(cmd *Command) CommandResult {
	if cmd.Group == 0 || s.view.Groups[cmd.Group] == nil {
		return refuse(oerr.InvalidArgument, "finish moves: unknown metadata group %d", cmd.Group)
	}
	for _, f := range cmd.Finished {
		if int(f.PG) >= len(s.view.PGs) {
			continue
		}
		p := s.view.PGs[f.PG]
		p.Moves = slices.Clone(p.Moves)
		m := p.Move(f.Slot)
		if m == nil || m.Epoch != f.Epoch {
			continue
		}
		at, done := slices.BinarySearch(m.Done, cmd.Group)
		if done {
			continue
		}
		m.Done = slices.Insert(slices.Clone(m.Done), at, cmd.Group)
		if len(m.Done) == len(s.view.Groups)-1 { // group 0 has no shards
			s.resweep(m.Sources)
			if p.Moves = slices.DeleteFunc(p.Moves, func(m Move) bool { return m.Slot == f.Slot }); len(p.Moves) == 0 {
				p.Moves = nil
			}
		}
		s.putPG(p)
	}
	for _, id := range cmd.DriveIDs {
		s.requestSweep(id)
	}
	return CommandResult{}
}

// resweep repeats the sweep of the sources of a move that ends, if they have had one. A sweep spares the shards of
// unfinished moves.
func (s *State) resweep(sources []ident.Drive) {
	for _, id := range sources {
		if s.view.Drives[id].Sweep != 0 {
			s.requestSweep(id)
		}
	}
}

func (s *State) requestSweep(id ident.Drive) {
	if d := s.view.Drives[id]; d != nil && d.State != DriveRemoved && d.Sweep != s.view.Index {
		next := *d
		next.Sweep = s.view.Index
		s.putDrive(&next)
	}
}

// applyCancelMoves ends the drains of nodes that still have data or replicas to give up, and reverses the drain and balance
// moves whose first source takes data. Balancing stays off afterwards if it was under way, or it would start again at once.
// That does not hold if a drain ends: its drives need balancing to get back what has already left them.
// With enough nodes for a placement group, a move is not reversed if that would put two of its shards on one node.
func (s *State) applyCancelMoves() CommandResult {
	loads, draining := s.view.Loads(), map[ident.Node]bool{}
	for id, d := range s.view.Drives {
		if d.Mode == ModeDrain && d.State != DriveRemoved && (loads[id] != DriveLoad{} || s.view.ReplicasOn([]ident.Drive{id}) > 0) {
			draining[d.Node] = true
		}
	}
	for _, id := range sortedKeys(s.view.Drives) {
		if d := *s.view.Drives[id]; d.Mode == ModeDrain && d.State != DriveRemoved && draining[d.Node] {
			d.Mode = ModeIn
			s.putDrive(&d)
		}
	}
	changed, state := map[ident.PG]PG{}, s.view.Setting[SettingRebalance]
	if state == RebalancePaused {
		state = ""
	}
	nodes := activeNodes(&s.view)
	for _, p := range s.view.PGs {
		for _, m := range p.Moves { // of the PG as it was
			if m.Reason == MoveBalance && len(draining) == 0 {
				state = RebalanceCancelled
			}
			back := SlotMove{PG: p.ID, Slot: m.Slot, From: p.Drives[m.Slot], To: m.Sources[0], Reason: MoveRevert}
			crowds := nodes >= len(p.Drives) && s.joinsAnotherSlot(&p, back)
			if (m.Reason == MoveDrain || m.Reason == MoveBalance) && !crowds && s.checkMove(&p, back).Code == 0 {
				p = s.moved(p, back, s.head.Epoch+1)
				changed[p.ID] = p
			}
		}
	}
	if len(changed) > 0 {
		s.putMoved(changed)
	}
	return s.applySetSetting(&Command{Settings: map[string]string{SettingRebalance: state}})
}

// joinsAnotherSlot reports whether a move brings a slot to a node that has another slot of p. The planner may have put
// that one there while the move's source was out.
func (s *State) joinsAnotherSlot(p *PG, m SlotMove) bool {
	node := s.view.Drives[m.To].Node
	return node != s.view.Drives[m.From].Node && slices.ContainsFunc(p.Drives, func(id ident.Drive) bool { return s.view.Drives[id].Node == node })
}

// neededAsSource reports whether a working drive has shards that an unfinished move is still to copy.
func (s *State) neededAsSource(d *Drive) bool {
	return !d.Failed() && slices.ContainsFunc(s.view.PGs, func(p PG) bool {
		return slices.ContainsFunc(p.Moves, func(m Move) bool { return slices.Contains(m.Sources, d.ID) })
	})
}

func refuseSource(d *Drive) CommandResult {
	return refuse(oerr.PreconditionFailed, "drive %d still has shards to move", d.ID)
}
