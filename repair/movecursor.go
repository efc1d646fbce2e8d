package repair

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
)

// passPosition is a place between two rows of a scan. The zero value is the start.
type passPosition struct {
	phase int
	after []byte // a row key. Rows are scanned in key order
}

func (a passPosition) before(b passPosition) bool {
	return cmp.Or(cmp.Compare(a.phase, b.phase), slices.Compare(a.after, b.after)) < 0
}

// resumePoint is where a move goes on after it has left a pass. All of its earlier shards were handled.
type resumePoint struct {
	passPosition
	bytes    int64 // of those shards
	recovery recoveryState
	unclean  map[ident.Drive]bool // shared with that pass, so only a later pass may read it
}

// savedPass is the Cursor.State of a pass. The position holds only for these moves: all of their earlier shards were handled.
type savedPass struct {
	Phase    int           `json:"phase"`
	Moves    [][4]uint64   `json:"moves"` // PG, slot, epoch and bytes handled
	Unclean  []ident.Drive `json:"unclean,omitempty"`
	Recovery recoveryState `json:"recovery,omitzero"`
}

// recoveryState identifies the latest disaster recovery. A position holds only while it stays the same, because a recovery can
// bring back rows that an earlier pass did not see.
type recoveryState struct {
	Began int64 `json:"began"`
	Open  bool  `json:"open"`
}

func recoveryOf(v *cluster.View) recoveryState {
	state := recoveryState{Open: v.Recovering()}
	if v.Recovery != nil {
		state.Began = v.Recovery.Began
	}
	return state
}

// newPass resumes the saved pass of a class for those of its moves that are still due. If there are none, it takes all
// due moves and starts at the earliest position that one of them needs.
func (g *groupMover) newPass(v *cluster.View, class int32, due []moveID) *movePass {
	p := &movePass{g: g, class: class, recovery: recoveryOf(v), began: time.Now()}
	p.mu.moves, p.mu.unclean = map[moveID]*passMove{}, map[ident.Drive]bool{}
	var saved savedPass
	c := g.w.deps.Cursors.Load(p.name())
	if json.Unmarshal(c.State, &saved) == nil && saved.Recovery == p.recovery && saved.Phase >= phaseBlobs && saved.Phase <= phaseFinish {
		handled := map[moveID]int64{}
		for _, m := range saved.Moves {
			handled[moveID{PG: ident.PG(m[0]), Slot: uint8(m[1]), Epoch: m[2]}] = int64(m[3])
		}
		for _, id := range due {
			if bytes, ok := handled[id]; ok {
				p.mu.moves[id] = &passMove{done: passPosition{saved.Phase, c.After}, bytes: bytes}
			}
		}
	}
	if len(p.mu.moves) > 0 {
		p.markUnclean(saved.Unclean)
	} else {
		for _, id := range due[:min(len(due), maxPassMoves)] {
			p.mu.moves[id] = &passMove{}
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	p.phase = phaseFinish
	for id, m := range p.mu.moves {
		if r, ok := g.mu.resume[id]; ok && r.recovery == p.recovery {
			maps.Copy(p.mu.unclean, r.unclean)
			if m.done.before(r.passPosition) {
				m.done, m.bytes = r.passPosition, r.bytes
			}
		}
		if m.done.before(p.passPosition) {
			p.passPosition = m.done
		}
		g.mu.handled[id] = m.bytes
	}
	return p
}

func (p *movePass) name() string {
	return fmt.Sprintf("move/%d/%d/%d", p.g.group, p.class, p.g.node)
}

// saveLocked stores the cursor.
func (p *movePass) saveLocked() {
	saved := savedPass{Phase: p.phase, Unclean: slices.Sorted(maps.Keys(p.mu.unclean)), Recovery: p.recovery}
	for id, m := range p.mu.moves {
		if m.failed != "" {
			continue
		}
		saved.Moves = append(saved.Moves, [4]uint64{uint64(id.PG), uint64(id.Slot), id.Epoch, uint64(m.bytes)})
	}
	var c Cursor
	if state, err := json.Marshal(saved); err == nil && len(saved.Moves) > 0 {
		c = Cursor{After: p.after, Began: p.began, State: state}
	}
	p.g.w.deps.Cursors.Save(p.name(), c)
}
