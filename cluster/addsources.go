package cluster

import (
	"cmp"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// applyAddSources makes each move's From a source of its slot, and starts the slot's move again. A recovery uses it for shards
// that moved after the restored table was saved. The slot keeps its drive. It changes all slots or none.
func (s *State) applyAddSources(cmd *Command) CommandResult {
	if len(cmd.Moves) == 0 || len(cmd.Moves) > MaxMovesPerCommand {
		return refuse(oerr.InvalidArgument, "add sources: %d moves, need 1 to %d", len(cmd.Moves), MaxMovesPerCommand)
	}
	changed := map[ident.PG]PG{}
	for _, m := range cmd.Moves {
		if int(m.PG) >= len(s.view.PGs) || int(m.Slot) >= len(s.view.PGs[m.PG].Drives) {
			return refuse(oerr.InvalidArgument, "add sources: placement group %d has no slot %d", m.PG, m.Slot)
		}
		if d := s.view.Drives[m.From]; d == nil || d.State == DriveRemoved {
			return refuse(oerr.InvalidArgument, "add sources: drive %d is not in the cluster", m.From)
		}
		p, ok := changed[m.PG]
		if !ok {
			p = s.view.PGs[m.PG]
		}
		if p.Drives[m.Slot] == m.From {
			continue // the slot has moved there in the meantime
		}
		move := Move{Slot: m.Slot, Epoch: s.head.Epoch + 1, Reason: MoveRevert}
		if old := p.Move(m.Slot); old != nil {
			move.Sources, move.Reason = slices.Clone(old.Sources), old.Reason
		}
		if !slices.Contains(move.Sources, m.From) {
			move.Sources = append(move.Sources, m.From)
		}
		if len(move.Sources) > MaxMoveSources {
			return refuse(oerr.Busy, "add sources: slot %d of placement group %d has too many sources", m.Slot, m.PG)
		}
		p.Moves = append(slices.DeleteFunc(slices.Clone(p.Moves), func(old Move) bool { return old.Slot == m.Slot }), move)
		slices.SortFunc(p.Moves, func(a, b Move) int { return cmp.Compare(a.Slot, b.Slot) })
		changed[m.PG] = p
	}
	if len(changed) > 0 {
		s.putMoved(changed)
	}
	return CommandResult{}
}
