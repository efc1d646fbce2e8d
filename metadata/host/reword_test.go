package host_test

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/metadata"
	"objstore/metadata/host"
)

const (
	retryRow   = 'q' // in every group
	otherWords = "in other words, "
)

// wording is the state machine of a binary that puts a prefix before each error text that it stores.
// Its results lack otherWords, so that they can be compared with those of any other replica.
type wording struct {
	host.StateMachine
	prefix string
	stored int // texts in retry rows
}

func (m *wording) Apply(rw host.ReadWriter, g ident.Group, index uint64, data []byte) ([]byte, error) {
	rows := &wordedRows{ReadWriter: rw, m: m, group: g}
	result, err := m.StateMachine.Apply(rows, g, index, data)
	if err != nil {
		return nil, err
	}
	if _, text := refusalIn(g, result); text != "" && bytes.Contains(rows.others, []byte(text)) {
		return nil, fmt.Errorf("a row that is no retry row has the text %q", text)
	}
	if g == 0 {
		return bytes.Replace(result, []byte(otherWords), nil, 1), nil
	}
	res, err := metadata.DecodeResult(result)
	if err != nil {
		return nil, err
	}
	res.Detail = strings.TrimPrefix(res.Detail, otherWords)
	return res.Append(nil), nil
}

type wordedRows struct {
	host.ReadWriter
	m      *wording
	group  ident.Group
	others []byte // the values of all other rows written
}

func (w *wordedRows) Set(key, value []byte) error {
	const member = `"detail":"`
	switch {
	case key[0] != retryRow:
		w.others = append(w.others, value...)
	case w.group == 0:
		w.m.stored += bytes.Count(value, []byte(member))
		value = bytes.Replace(value, []byte(member), []byte(member+w.m.prefix), 1)
	default:
		res, err := metadata.DecodeResult(value[1:])
		if err != nil {
			return err
		}
		if res.Detail != "" {
			w.m.stored++
			res.Detail = w.m.prefix + res.Detail
			value = res.Append([]byte{value[0]})
		}
	}
	return w.ReadWriter.Set(key, value)
}

// refusalIn returns the code and text of an encoded result. It panics at a malformed one.
func refusalIn(g ident.Group, result []byte) (code uint8, text string) {
	if g == 0 {
		res, err := cluster.DecodeResult(result)
		if err != nil {
			panic(err)
		}
		return res.Code, res.Detail
	}
	res, err := metadata.DecodeResult(result)
	if err != nil {
		panic(err)
	}
	return res.Code, res.Detail
}

// wordedPair is two replicas of a group, whose binaries word every refusal differently.
type wordedPair struct {
	t        *testing.T
	group    ident.Group
	machines [2]*wording
	rigs     [2]*host.ApplyRig
}

func newWordedPair(t *testing.T, g ident.Group) *wordedPair {
	p := &wordedPair{t: t, group: g}
	for i, prefix := range []string{"", otherWords} {
		p.machines[i] = &wording{StateMachine: metadata.NewMachine(), prefix: prefix}
		if g == 0 {
			p.machines[i].StateMachine = cluster.NewMachine(cluster.MachineConfig{})
		}
		p.rigs[i] = host.NewApplyRig(t, host.Config{Dir: "/drive", FS: vfs.NewMem(),
			StateMachines: func(ident.Group) host.StateMachine { return p.machines[i] }}, g)
		t.Cleanup(p.rigs[i].Close)
	}
	return p
}

// apply applies commands on both replicas, and returns the last one's outcome. Only group 0 needs
// rising indexes. Commands of other groups refer to the indexes of their log.
func (p *wordedPair) apply(index uint64, commands ...[]byte) (code uint8, text string) {
	if p.group == 0 {
		index = max(index, p.rigs[0].Next())
	}
	results := p.rigs[0].Prepare(index, commands)()
	if !slices.EqualFunc(results, p.rigs[1].Prepare(index, commands)(), bytes.Equal) {
		p.t.Fatalf("the results differ at entry %d", index)
	}
	return refusalIn(p.group, results[len(results)-1])
}

// agree reports whether a pass of hash checks from the retry rows on gives the same ranges and hashes.
func (p *wordedPair) agree(codeOnly bool, rangeBytes uint64) bool {
	from := []byte{retryRow}
	return slices.Equal(p.rigs[0].CheckPass(codeOnly, rangeBytes, from), p.rigs[1].CheckPass(codeOnly, rangeBytes, from))
}

// eachReleasedLog calls f with the entries' commands. The logs that fill a limit with megabytes of
// commands are left to the soak. No release proposes the entries of the logs that are named here.
func eachReleasedLog(t *testing.T, f func(t *testing.T, log releasedLog, commands [][][]byte)) {
	maxBytes := testcluster.SoakSize(1<<20, math.MaxInt)
	malformed := []string{"metadata/malformed", "metadata/invalid-commands", "cluster/unknown-field", "cluster/unknown-op"}
	for _, log := range releasedLogs(t) {
		commands, total := make([][][]byte, len(log.Entries)), 0
		for i, e := range log.Entries {
			total += e.Count * len(e.Command)
			for n := 0; n < e.Count && total <= maxBytes; n++ {
				commands[i] = append(commands[i], bytes.ReplaceAll(e.Command, []byte("987654"), fmt.Appendf(nil, "%06d", n)))
			}
		}
		if total <= maxBytes && !slices.Contains(malformed, log.Name) {
			t.Run(log.Name, func(t *testing.T) { f(t, log, commands) })
		}
	}
}

//test:norace
func TestRewordedRefusalsOfOldLogsHashAlikeAtLevel6(t *testing.T) {
	stored, differ := map[bool]int{}, map[bool]int{} // by whether it is group 0
	eachReleasedLog(t, func(t *testing.T, log releasedLog, commands [][][]byte) {
		p := newWordedPair(t, log.Group)
		for i, e := range log.Entries {
			p.apply(e.Index, commands[i]...)
			// Check only where the log is about to drop its retry rows.
			last := i == len(log.Entries)-1
			if !last && log.Entries[i+1].Index == e.Index+uint64(e.Count) && log.Entries[i+1].Count < 1000 {
				continue
			}
			if !p.agree(true, 1<<10) {
				t.Fatalf("the hashes of level 6 differ after entry %d", e.Index)
			}
			if !p.agree(false, 0) {
				differ[log.Group == 0]++
			}
		}
		stored[log.Group == 0] += p.machines[1].stored
	})
	t.Logf("reworded %d rows of group 0, and %d of metadata groups", stored[true], stored[false])
	if stored[true] < 250 || stored[false] < 25 || len(differ) < 2 {
		t.Errorf("too few refusals were stored, or the hashes of level 5 ignore their texts: %v", differ)
	}
}

// atLevel6 returns a released command as a cluster of level 6 proposes it.
func atLevel6(g ident.Group, command []byte) []byte {
	c, err := metadata.DecodeCommand(command)
	if g == 0 || err != nil {
		return command
	}
	c.CodeOnly = true
	return c.Append(nil)
}

//test:norace
func TestAtLevel6NoRowHasATextAndEveryRetryGetsOne(t *testing.T) {
	raise, err := (&cluster.Command{Op: cluster.OpRaiseFormat, RequestID: ident.ID{0xfe}, Format: format.ErrorCodes}).Encode()
	must.Succeed(t, err)
	retries, general := 0, 0
	eachReleasedLog(t, func(t *testing.T, log releasedLog, commands [][][]byte) {
		p := newWordedPair(t, log.Group)
		raised := log.Group != 0
		for i, e := range log.Entries {
			for n, command := range commands[i] {
				commands[i][n] = atLevel6(log.Group, command)
			}
			code, text := p.apply(e.Index, commands[i]...)
			if want, _ := refusalIn(log.Group, e.Result); log.Group != 0 && code != want {
				t.Fatalf("entry %d has code %d, and had %d in its release", e.Index, code, want)
			}
			if !raised && code == 0 { // The first success of group 0 is its init.
				p.apply(0, raise)
				raised, p.machines[1].stored = true, 0
			}
			if code == 0 || code == 1+uint8(oerr.Busy) { // A busy command goes on when it is repeated.
				continue
			}
			retries++
			againCode, again := p.apply(e.Index+uint64(e.Count-1), commands[i][e.Count-1])
			if againCode == code && again == oerr.Kind(code-1).Earlier() && hasWriteID(log.Group, e.Command) {
				general++ // The write ID's row answers the trial, and has only a code too.
			} else if againCode != code || again != text {
				t.Errorf("entry %d got code %d and %q, but its retry %d and %q", e.Index, code, text, againCode, again)
			}
		}
		if raised && p.machines[1].stored > 0 {
			t.Errorf("%d retry rows have a text", p.machines[1].stored)
		}
		if !p.agree(true, 4<<10) {
			t.Error("the hashes differ")
		}
	})
	t.Logf("%d refusals were retried; %d of them got a general text", retries, general)
	if retries < 500 {
		t.Error("too few refusals were retried")
	}
}

func hasWriteID(g ident.Group, command []byte) bool {
	c, err := metadata.DecodeCommand(command)
	return g != 0 && err == nil && !c.WriteID.IsZero()
}
