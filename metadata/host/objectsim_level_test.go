package host_test

import (
	"slices"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/test/testenv"
	"objstore/metadata/host"
)

// levelSim raises a world from format level 5 to 6 in the middle of a schedule. Once every node has seen
// that, each second node gets a binary that words all refusals differently at its next start.
type levelSim struct {
	round   int                 // in which the level is raised
	reached map[ident.Node]bool // whether the node's process has seen level 6
	final   bool                // all have seen it
}

const (
	textStored     moveEvent = "error text stored at level 5"
	textReworded   moveEvent = "error text of level 5 replayed with other words"
	retryExplained moveEvent = "refusal retried at level 6"
)

const (
	guardCodeChecks   guard = "leave error texts out of hashes"
	guardIgnoreChecks guard = "ignore the old checks in a log"
)

// startLevels begins at level 5. One world in six is raised in its first schedule. A run without
// another file's guard begins at the newest level, because its test knows a seed that fails there.
func (l *objects) startLevels(seed uint64) error {
	if !slices.Contains([]guard{"", guardCodeChecks, guardIgnoreChecks}, l.moves.without) {
		return l.execAll(&cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest})
	}
	l.levels = &levelSim{round: int(seed%6) * 3, reached: map[ident.Node]bool{}}
	l.w.CodeChecks = func(n ident.Node) bool { return l.levels.reached[n] && l.moves.without != guardCodeChecks }
	return l.execAll(&cluster.Command{Op: cluster.OpRaiseFormat, Format: format.ErrorCodes - 1})
}

// beforeSchedule finalizes as a node does: first the folders, and then group 0.
func (l *objects) beforeSchedule() {
	if l.levels == nil {
		return
	}
	if l.levels.final && !l.w.Reworded {
		l.w.Restart(2)
	}
	gw := l.gateways[l.round%len(l.gateways)]
	refused, err := (&cluster.Command{Op: cluster.OpSetSetting, RequestID: l.id()}).Encode()
	if lead := l.w.Leader(0); err == nil && lead != 0 {
		l.w.Propose(lead, 0, refused, func(host.Applied, error) {})
		l.w.Quiet()
	}
	l.w.CheckHashes()
	l.w.Quiet()
	if l.round < l.levels.round || l.newest.Format >= format.ErrorCodes {
		return
	}
	l.w.FoldersRaised = l.moves.without != guardIgnoreChecks && l.moves.without != guardCodeChecks
	l.tasks = append(l.tasks, func() {
		l.exec(gw, &cluster.Command{Op: cluster.OpRaiseFormat, Format: format.ErrorCodes}, func(*cluster.CommandResult, error) {})
	})
}

func (l *objects) sawLevel(gw *gateway, v *cluster.View) {
	if s := l.levels; s != nil && v.Format >= format.ErrorCodes {
		s.reached[gw.id] = true
		s.final = s.final || !slices.ContainsFunc(l.gateways, func(gw *gateway) bool { return !s.reached[gw.id] })
	}
}

// worded gives a state machine the wording of the binary that its node starts with.
func (l *objects) worded(n ident.Node, m host.StateMachine) host.StateMachine {
	if l.moves == nil {
		return m
	}
	w := &countedWording{wording{StateMachine: m}, l}
	if s := l.levels; s != nil {
		s.reached[n] = false
		if s.final && n%2 == 0 {
			w.prefix, l.w.Reworded = otherWords, true
		}
	}
	return w
}

type countedWording struct {
	wording
	l *objects
}

func (m *countedWording) Apply(rw host.ReadWriter, g ident.Group, index uint64, data []byte) ([]byte, error) {
	m.stored = 0
	result, err := m.wording.Apply(rw, g, index, data)
	if m.stored > 0 && m.prefix == "" {
		m.l.count(textStored)
	} else if m.stored > 0 {
		m.l.count(textReworded)
	}
	return result, err
}

//test:sim
func TestTheRaiseToLevel6NeedsEveryGuard(t *testing.T) {
	testenv.RequireE2E(t)
	for _, g := range []guard{guardCodeChecks, guardIgnoreChecks} {
		t.Run(string(g), func(t *testing.T) {
			for seed := uint64(1); seed <= 40; seed++ {
				err := runMoves(seed, &moveSim{did: map[moveEvent]int{}, without: g})
				if err != nil && strings.Contains(err.Error(), "invariant 9") {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("no check failed")
		})
	}
}
