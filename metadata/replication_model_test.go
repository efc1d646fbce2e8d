package metadata

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"objstore/internal/oerr"
)

// replicationModel runs clients, an operator and two rival leaders against one span. It knows what the
// destination really holds, and compares that with what the span claims.
type replicationModel struct {
	*group
	rand     *rand.Rand
	rule     *ReplicationRule
	versions []*modelledVersion
	leaders  [2]*ReplicationProgress // done, but not committed
	seen     map[ReplicationStatus]int
}

type modelledVersion struct {
	key     string
	id      VersionID
	marker  bool
	changes []uint64 // the end of the log after each
	copied  int      // how many of them the destination has
}

var (
	modelledKeys     = []string{"a", "a\x00", "a/1", "a/2", "ab", "b/1", "c", "d/1"}
	modelledPrefixes = []string{"", "a", "a/", "b", "d/"}
)

func (m *replicationModel) logEnd() uint64 { return m.ask(&Query{Op: QueryLog}).Logs[0].End }

func (m *replicationModel) selected(v *modelledVersion) bool {
	if m.rule == nil {
		return false
	}
	i := slices.IndexFunc(m.rule.Filters, func(f ReplicationFilter) bool { return strings.HasPrefix(v.key, f.Prefix) })
	return i >= 0 && (!v.marker || m.rule.Filters[i].DeleteMarkers)
}

func (m *replicationModel) write() {
	if len(m.versions) < 4 || m.rand.IntN(3) == 0 {
		c := m.inline(modelledKeys[m.rand.IntN(len(modelledKeys))], "x")
		if m.rand.IntN(4) == 0 {
			c = &Command{Op: OpDelete, Key: c.Key}
		}
		r := m.must(c)
		m.versions = append(m.versions, &modelledVersion{key: c.Key, id: r.VersionID(), marker: r.DeleteMarker, changes: []uint64{m.logEnd()}})
		return
	}
	i := m.rand.IntN(len(m.versions))
	v := m.versions[i]
	if v.marker || len(m.versions) > 10 {
		m.must(&Command{Op: OpDeleteVersion, Key: v.key, Target: v.id})
		m.versions = slices.Delete(m.versions, i, i+1)
		return
	}
	m.must(&Command{Op: OpSetTags, Key: v.key, Target: v.id, Tags: []Pair{{"n", fmt.Sprint(m.index)}}})
	v.changes = append(v.changes, m.logEnd())
}

func (m *replicationModel) operate() {
	switch n := m.rand.IntN(8); {
	case m.rule == nil || n > 3:
		next := ruleFor()
		if m.rule != nil {
			next.Bucket, next.Incarnation = m.rule.Bucket, m.rule.Incarnation
		}
		for range m.rand.IntN(4) {
			next.Filters = append(next.Filters, ReplicationFilter{modelledPrefixes[m.rand.IntN(len(modelledPrefixes))], m.rand.IntN(2) == 0})
		}
		m.rule = next
		m.setRule(next)
		return // the destination keeps its copies
	case n == 0:
		m.rule = nil
		m.setRule(nil)
	case n == 1:
		m.rule.Bucket += "x"
		m.setRule(m.rule)
	case n == 2:
		m.control(ReplicationCommand{Action: ResyncReplication})
	default:
		m.rule.Incarnation = testID('I', int(m.index))
		m.control(ReplicationCommand{Action: RetargetReplication, Incarnation: m.rule.Incarnation,
			Progress: ReplicationProgress{Revision: m.replicationState().Revision}})
	}
	for _, v := range m.versions {
		v.copied = 0
	}
}

// work does some of each kind of a leader's work. It copies no more than the contract demands.
func (m *replicationModel) work(failures bool) *ReplicationProgress {
	s := m.replicationState()
	p := &ReplicationProgress{Revision: s.Revision}
	sync := func(key string, only VersionID, position uint64) bool {
		if failures && m.rand.IntN(4) == 0 {
			p.Retries = append(p.Retries, Retry{Key: key, Position: position, Reason: RetryReason(1 + m.rand.IntN(3))})
			return false
		}
		for _, v := range m.versions {
			if v.key == key && m.selected(v) && (only.IsZero() || only == v.id) {
				v.copied = len(v.changes)
			}
		}
		return true
	}
	for _, r := range m.ask(&Query{Op: QueryRetries, Max: 1}).Replication.Retries {
		if sync(r.Key, VersionID{}, r.Position) {
			p.Resolved = append(p.Resolved, r.Key)
		}
	}
	if m.rand.IntN(3) > 0 {
		for _, c := range m.ask(&Query{Op: QueryChanges, Position: s.Cursor, Max: 1 + m.rand.IntN(4)}).Changes {
			sync(c.Key, c.Version, c.Position)
			p.Cursor = c.Position
		}
	}
	if s.Walk.Active() && m.rand.IntN(3) > 0 {
		a := m.ask(&Query{Op: QueryWalk, After: s.Walk.After, Max: 1 + m.rand.IntN(8)})
		for _, key := range a.Replication.Keys {
			sync(key, VersionID{}, s.Walk.First)
		}
		p.WalkID = s.Walk.ID
		p.WalkAfter = a.Next
		p.WalkDone = !a.Truncated
	}
	return p
}

func (m *replicationModel) step() {
	switch n, leader := m.rand.IntN(40), &m.leaders[m.rand.IntN(5)/4]; {
	case n < 12:
		m.write()
	case n < 14:
		m.must(&Command{Op: OpTrimLog, Log: LogCommand{KeepBytes: 1 + m.rand.Int64N(300)}})
	case n == 14 || m.rule == nil:
		m.operate()
	case *leader == nil:
		*leader = m.work(true)
	default:
		if r := m.do(progressCommand(**leader)); r.Code != 0 && r.Code != 1+uint8(oerr.PreconditionFailed) {
			m.t.Fatal(r.Detail)
		}
		*leader = nil
	}
}

func (m *replicationModel) check(drained bool) {
	s := m.replicationState()
	for _, v := range m.versions {
		status, owed := m.statusOf(v.key, v.id), m.selected(v) && v.copied < len(v.changes)
		m.seen[status]++
		if m.selected(v) != (status != NotReplicated) || (drained && m.selected(v) && status != ReplicationCompleted) ||
			(owed && (status == ReplicationCompleted || s.Arrived(v.changes[v.copied]))) {
			m.t.Fatalf("entry %d: %+v is %q in %+v", m.index, *v, status, s)
		}
	}
	if s != nil && s.Retries != s.Copying.Keys+s.Refused.Keys+s.Conflicts.Keys {
		m.t.Fatalf("entry %d: wrong count of retry rows in %+v", m.index, s)
	}
}

//test:norace
func TestReplicationNeverClaimsMoreThanTheDestinationHas(t *testing.T) {
	seen := map[ReplicationStatus]int{}
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &replicationModel{group: newReplicableGroup(t), rand: rand.New(rand.NewPCG(seed, 0)), seen: seen}
			for range 300 {
				m.step()
				m.check(false)
			}
			for rounds := 0; m.rule != nil && !m.replicationState().Arrived(m.logEnd()); rounds++ {
				m.must(progressCommand(*m.work(false)))
				if rounds == 200 {
					t.Fatalf("the backlog does not drain: %+v", m.replicationState())
				}
			}
			m.check(true)
		})
	}
	if len(seen) != 4 {
		t.Errorf("the runs reached only these states: %v", seen)
	}
}
