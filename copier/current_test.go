package copier

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"objstore/internal/edge/bucketid"
	"objstore/internal/test/testcluster"
	"objstore/metadata"
)

// cover does what keySync does for plan.covers.
func (m *model) cover(from int, e *entry) {
	if e.Marker {
		e.Headers, e.Modified = "-", time.UnixMilli(m.clock)
		m.addReplica(1-from, e.Inspected, true)
		return
	}
	v := m.stores[from][m.find(from, e.ID)]
	v.Stamp = NewStamp(v.Version, Attributes{})
	v.Stamp.Source = modelSource(from) + recopySuffix
	m.addReplica(1-from, v, false)
}

func (m *model) addReplica(side int, v Inspected, stated bool) {
	m.add(side, v, stated)
	if m.replicas != nil {
		m.replicas[m.stores[side][len(m.stores[side])-1].ID] = true
	}
}

func newSites() *model {
	m := &model{keepTimes: true, replicas: map[string]bool{}}
	for side := range 2 {
		m.evidence[side] = evidence{Request: Request{Markers: true}, keepTimes: true, mutual: true,
			peer: bucketid.Identity{ID: modelSource(1 - side)[1:]}}
	}
	return m
}

// act extends play. < deletes the newest entry by its ID, and * expires it. > delivers the log, which ?
// replaces by a walk, and = by a walk in which the sender wins. # is a recovery.
func (m *model) act(steps string) (last plan) {
	for step := range strings.FieldsSeq(steps) {
		side := int(step[0] - '0')
		known := &m.evidence[side]
		for _, c := range step[1:] {
			m.clock += 10
			now, n := time.UnixMilli(m.clock), len(m.stores[side])
			switch {
			case n == 0 && strings.ContainsRune("<~^", c), c == '*' && m.serves(side) == "-":
			case c == '<':
				removed := m.stores[side][n-1].Version
				removed.Modified = now
				known.Removed = append(known.Removed, removed)
				m.purge(side, n-1)
			case c == '*':
				m.write(side, "-")
				id := metadata.VersionID{Seq: uint64(m.clock)}
				id.ID = id.ID.WithTime(1).AsExpiry()
				m.stores[side][n].ID = id.String()
			case c == '#':
				known.Recovered, m.evidence[1-side].peer.RecoveredMS = now, m.clock
			case strings.ContainsRune(">?=", c):
				if known.Full = c != '>'; known.Full {
					known.Removed = nil
				}
				if c == '=' {
					known.SenderWins = now
				}
				last = m.sync(side, known.Full)
				known.Removed, known.SenderWins = nil, time.Time{}
			default:
				m.play(step[:1]+string(c), false)
			}
		}
	}
	return last
}

func (m *model) serves(side int) string {
	text := "-" + m.spell(side)
	return text[len(text)-1:]
}

func (m *model) expired(side int) bool {
	n := len(m.stores[side])
	return n > 0 && m.stores[side][n-1].expiryMarker()
}

func TestTheDestinationFollowsWhatTheSourceServes(t *testing.T) {
	for name, c := range map[string]struct {
		steps, want string
		conflict    bool
	}{
		"an undelete":                         {"0a-><> 1?", "a a-a", false},
		"an undelete that a walk finds":       {"0a-><? 1?", "a a-a", false},
		"an undelete after the copy expired":  {"0a-> 1~ 0<> 1?", "a -a", false},
		"a second deletion":                   {"0a-><>-> 1?", "a- a-a-", false},
		"a rollback":                          {"0ab><> 1?", "a aba", false},
		"a rollback after the copy expired":   {"0ab> 1~ 0<> 1?", "a ba", false},
		"a rollback of the other's write":     {"0a> 1x> 0<> 1?", "a axa", false},
		"the same without the log":            {"0a> 1x> 0<?", "a ax", true},
		"the only version is deleted":         {"0a><> 1?", " a-", false},
		"a rollback meets a write":            {"0ab> 1x 0<>", "a abx", true},
		"a rollback meets a later deletion":   {"0ab>< 1- 0>", "a ab-", true},
		"a write meets a later deletion":      {"0a>b 1- 0>", "ab a-", true},
		"a write follows a deletion":          {"0a> 1- 0b>", "ab a-b", false},
		"an undelete has not arrived":         {"0a->< 1?", "a a-", true},
		"a rollback has not arrived":          {"0ab>< 1?", "a ab", true},
		"nor has one to the other's write":    {"1x> 0b>< 1?", "x xb", true},
		"a rollback during the failover":      {"0ab> 1<?", "ab a", true},
		"and the sender wins":                 {"0ab> 1<= 0?", "aba a", false},
		"both wrote, and the sender wins":     {"0a>b 1x= 0?", "abx ax", false},
		"the displaced version is chosen":     {"0a>b 1x= 0<>", "ab axb", false},
		"a restore with CopyObject":           {"0a> 1b>^>", "aba aba", false},
		"the sender wins against a restore":   {"0a-> 1^~ 0b=?", "a-b aa-b", false},
		"an old backup does not win":          {"0ab><#?", "a ab", true},
		"an old backup gets its writes back":  {"0ab><# 1?", "ab ab", false},
		"expiry follows its original":         {"0a>*>", "a- a-", false},
		"expiry spares the original":          {"0a> 1*>?= 0?=", "a a-", false},
		"also after the copy is gone":         {"0a> 1*~>?=", "a -", false},
		"expiry spares a write":               {"0a> 1x 0*>=", "a- ax", false},
		"expiry stands for no user's marker":  {"0a> 1* 0->", "a- a--", false},
		"a write after expiry comes back":     {"0a> 1*x?", "ax a-x", false},
		"expiry does not reach a new cluster": {"0a> 1* 0<# 1?", "a a-", false},
	} {
		m := newSites()
		p := m.act(c.steps)
		if got := m.spell(0) + " " + m.spell(1); got != c.want || (p.conflict != nil) != c.conflict || p.skipped != nil {
			t.Errorf("%s: got %q, want %q: %+v", name, got, c.want, p)
		}
	}
}

// Users change either store, and the other may have changes that never left.
//
//test:race-soak
func TestAKeyIsDoneOnlyWhenBothStoresServeTheSame(t *testing.T) {
	for seed := range uint64(testcluster.SoakSize(2000, 50_000)) {
		random := rand.New(rand.NewPCG(seed, 0))
		m, played := newSites(), ""
		act := func(side int, steps string) plan {
			step := " " + "01"[side:side+1] + steps
			played += step
			return m.act(step)
		}
		change := func(side int) {
			for range 1 + random.IntN(2) {
				act(side, string("abc--<<<*~^"[random.IntN(11)]))
			}
		}
		for range 1 + seed%8 {
			side, sync := random.IntN(2), string(">>?"[random.IntN(3)])
			if random.IntN(4) == 0 || m.expired(0) || m.expired(1) {
				change(1 - side)
				sync = "?"
			}
			change(side)
			want := m.serves(side)
			p := act(side, sync)
			if p.conflict != nil {
				p = act(side, "=")
			}
			if m.expired(0) || m.expired(1) {
				continue
			}
			same := p.conflict == nil && m.serves(1-side) == want
			quiet := 0 // markers are matched by their place, so the stores may exchange a few more
			for round := 1; round < 20 && quiet < 2; round++ {
				quiet++
				if p = act((side+round)%2, string(">?"[random.IntN(2)])); p.missing != nil && p.conflict == nil {
					quiet = 0
				}
				same = same && m.serves(0) == want && m.serves(1) == want
			}
			if !same || quiet < 2 {
				t.Errorf("seed %d:%s ended with %q and %q, want %s", seed, played, m.spell(0), m.spell(1), want)
				break
			}
		}
	}
}

// After a failover, a job repeats its lost work at the destination, with the same bytes.
func TestAnOlderChangeDoesNotCoverAWriteOfTheSameBytes(t *testing.T) {
	for name, c := range map[string]struct {
		steps, want string
		conflict    bool
		needsTimes  bool
	}{
		"a deletion":                        {"0a- 1a 0>", "a- a", true, false},
		"an overwrite":                      {"0x>ab 1a 0>", "xab xa", true, false},
		"an overwrite that a walk finds":    {"0x>ab 1a 0?", "xab xa", true, false},
		"two repeated writes":               {"0abc 1ab 0>", "abc ab", true, false},
		"a repeated deletion":               {"0x>-b 1- 0>", "x-b x-", true, true},
		"the sender wins":                   {"0x>ab 1a 0=", "xab xab", false, false},
		"the receiver wins":                 {"0x>ab 1a= 0>", "xaba xa", false, false},
		"everything was repeated":           {"0ab 1ab 0>", "ab ab", false, false},
		"a change after another tool's run": {"0a 1a 0b>", "ab ab", false, false},
	} {
		for _, keepTimes := range []bool{true, c.needsTimes} {
			m := newSites()
			m.keepTimes = keepTimes
			m.evidence[0].keepTimes = keepTimes
			p := m.act(c.steps)
			if got := m.spell(0) + " " + m.spell(1); got != c.want || (p.conflict != nil) != c.conflict {
				t.Errorf("%s, keepTimes=%t: got %q, want %q: %+v", name, keepTimes, got, c.want, p)
			}
		}
	}
}

func TestALateCopyWithoutRoomForAStampIsNoConflict(t *testing.T) {
	m := &model{unstamped: true}
	if p := m.play("0ab!>", false); p.conflict != nil || m.spell(1) != "ab" {
		t.Errorf("got %s, %v", m.spell(1), p.conflict)
	}
}

func TestTheSenderDoesNotWinAgainstALaterWrite(t *testing.T) {
	m := newSites()
	m.act("0a>b 1x")
	m.evidence[0].SenderWins = time.UnixMilli(m.clock)
	if p := m.act("1y 0?"); p.conflict == nil || m.spell(1) != "axy" {
		t.Errorf("got %s, %v", m.spell(1), p.conflict)
	}
}

func TestNoFailbackHidesAnOriginalWhoseCopyIsGone(t *testing.T) {
	for _, expires := range []bool{false, true} {
		m := newSites()
		m.act("0a> 1<")
		m.stores[0][0].delivered = true
		m.evidence[1].Request = Request{Markers: true, Listed: true, Resync: true, Expires: expires}
		if p := m.act("1="); (p.conflict == nil) != expires || m.spell(0) != "a" {
			t.Errorf("expires=%t: got %s, %v", expires, m.spell(0), p.conflict)
		}
	}
}
