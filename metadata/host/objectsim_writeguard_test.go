package host_test

import (
	"regexp"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testenv"
	"objstore/metadata"
	"objstore/metadata/host"
)

const (
	guardLookup      guard = "look up the write ID"
	guardLookupFirst guard = "look up before preconditions"
	guardDeadline    guard = "refuse after the deadline"
	guardTrimMark    guard = "refuse trimmed deadlines"
)

//test:sim
func TestTheSimulatedWritesNeedEveryGuard(t *testing.T) {
	testenv.RequireE2E(t)
	const twice = "applied again|failed its precondition"
	for g, want := range map[guard]string{guardLookup: twice, guardLookupFirst: "failed its precondition",
		guardDeadline: "after its deadline", guardTrimMark: twice} {
		t.Run(string(g), func(t *testing.T) {
			for seed := uint64(1); seed < 100; seed++ {
				if err := runMoves(seed, &moveSim{did: map[moveEvent]int{}, without: g, writeIDs: true}); err != nil {
					t.Logf("seed %d: %v", seed, err)
					if !regexp.MustCompile(want).MatchString(err.Error()) {
						t.Errorf("expected %q", want)
					}
					return
				}
			}
			t.Error("no check failed")
		})
	}
}

// writeMachine is the real machine at the indexes of writeSim.machineIndex. To leave out a guard, it
// rewrites commands so that they get past it; the product has no switch for that.
type writeMachine struct {
	*metadata.Machine
	l *objects
}

func (m *writeMachine) Apply(rw host.ReadWriter, g ident.Group, index uint64, data []byte) ([]byte, error) {
	s := m.l.writes
	s.applied = max(s.applied, index)
	index = s.machineIndex(index)
	cmd, err := metadata.DecodeCommand(data)
	if err != nil || cmd.WriteID.IsZero() || m.l.moves.without == "" {
		return m.Machine.Apply(rw, g, index, data)
	}
	plain := *cmd
	plain.WriteID = metadata.WriteID{}
	switch m.l.moves.without {
	case guardLookup:
		cmd.WriteID.ID = cmd.RequestID
	case guardLookupFirst:
		if m.dryRun(rw, index, cmd).Repeated && kindOf(m.dryRun(rw, index, &plain).Code) == oerr.PreconditionFailed {
			cmd = &plain
		}
	case guardDeadline:
		cmd.Now = min(cmd.Now, cmd.WriteID.Deadline*1000)
	case guardTrimMark:
		if cmd.Now/1000 <= cmd.WriteID.Deadline && kindOf(m.dryRun(rw, index, cmd).Code) == oerr.WriteExpired {
			cmd = &plain
		}
	}
	return m.Machine.Apply(rw, g, index, cmd.Append(nil))
}

// dryRun returns the result that a command would have.
func (m *writeMachine) dryRun(r host.Reader, index uint64, cmd *metadata.Command) *metadata.Result {
	out, applyErr := m.Machine.Apply(discardWrites{r}, metaGroup, index, cmd.Append(nil))
	res, err := metadata.DecodeResult(out)
	if err != nil {
		m.l.w.Failf("dry run: %v, %v", applyErr, err)
		return &metadata.Result{}
	}
	return res
}

type discardWrites struct{ host.Reader }

func (discardWrites) Set(_, _ []byte) error         { return nil }
func (discardWrites) Delete([]byte) error           { return nil }
func (discardWrites) DeleteRange(_, _ []byte) error { return nil }
