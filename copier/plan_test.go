package copier

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
	"objstore/metadata"
)

// model is one key in two stores. Each version's Headers name the user's write that it stands for.
type model struct {
	stores    [2][]Inspected
	clock     int64
	keepTimes bool
	unstamped bool            // copies have no room for a stamp
	reads     int             // of headers at the destination
	evidence  [2]evidence     // of each store as the source
	replicas  map[string]bool // by ID; if nil, the source does not say

	withoutMarkers [2]bool // the store's rule does not copy them
	locked         bool    // duplicates cannot be removed
}

func (m *model) add(side int, v Inspected, stated bool) {
	m.clock += 10
	id := metadata.VersionID{Seq: uint64(m.clock)}
	history := m.stores[side]
	if !stated {
		v.Modified, id.ID = time.UnixMilli(m.clock), id.ID.WithTime(1)
	} else if n := len(history); n > 0 && !v.Modified.After(history[n-1].Modified) {
		v.Modified = history[n-1].Modified.Add(time.Millisecond)
	}
	v.ID = id.String()
	m.stores[side] = append(m.stores[side], v)
}

func (m *model) write(side int, name string) {
	v := Inspected{Headers: name, Version: Version{Marker: name == "-"}, crowded: m.unstamped}
	if !v.Marker {
		v.ETag = "all alike"
	}
	m.add(side, v, false)
}

func (m *model) copy(from int, v Inspected) {
	if !v.Marker && !m.unstamped {
		t := Transfer{WriteRules: WriteRules{KeepTimes: m.keepTimes}}
		if history := m.stores[1-from]; len(history) > 0 {
			t.below = history[len(history)-1].Modified
		}
		v.Stamp = t.newStamp(v.Version, Attributes{})
		v.Stamp.Source = modelSource(from)
	}
	m.addReplica(1-from, v, m.keepTimes)
}

func modelSource(side int) string {
	return replicaPrefix + strings.Repeat(strconv.Itoa(side), IDLength-1)
}

func (m *model) find(side int, id string) int {
	return slices.IndexFunc(m.stores[side], func(v Inspected) bool { return v.ID == id })
}

func (m *model) purge(side, i int) { m.stores[side] = slices.Delete(m.stores[side], i, i+1) }

func (m *model) spell(side int) (text string) {
	for _, v := range m.stores[side] {
		text += v.Headers
	}
	return text
}

// plan starts with short listings, and shows only the headers that the survey asks for.
func (m *model) plan(from int, full bool) plan {
	for limit := 3; ; limit *= 4 {
		list := func(side int) (entries []*entry, cut bool) {
			for _, v := range m.stores[side][max(0, len(m.stores[side])-limit):] {
				entries = append(entries, &entry{Inspected: Inspected{Version: v.Version},
					replica: side == from && m.replicas[v.ID], local: side == from && m.replicas != nil && !m.replicas[v.ID]})
			}
			return entries, len(entries) == limit
		}
		v := survey{histories: &histories{evidence: m.evidence[from]}, readHeaders: func(e *entry, source bool) error {
			side := from
			if !source {
				side, m.reads = 1-from, m.reads+1
			}
			e.Inspected = m.stores[side][m.find(side, e.ID)]
			return nil
		}}
		v.src, v.srcCut = list(from)
		v.dst, v.dstCut = list(1 - from)
		if m.withoutMarkers[from] {
			v.Markers = false
			v.dropMarkers()
		}
		if (full && v.all() == nil) || (!full && v.newest() == nil) {
			return v.makePlan(modelSource(from))
		}
	}
}

func (m *model) sync(from int, full bool) plan {
	p := m.plan(from, full)
	for ; p.duplicates != nil && !m.locked; p = m.plan(from, full) {
		m.purge(1-from, m.find(1-from, p.duplicates[0].ID))
	}
	if p.covers {
		m.cover(from, p.missing[0])
		return p
	}
	for i := 0; i < len(p.missing) && p.conflict == nil; i++ {
		m.copy(from, m.stores[from][m.find(from, p.missing[i].ID)])
	}
	return p
}

// Users write to one store at a time. Either the stores change roles, or they delete versions.
func TestEachVersionIsCopiedOnceAndInOrder(t *testing.T) {
	for seed := range uint64(testcluster.SoakSize(60, 1000)) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := &model{keepTimes: seed&1 == 0}
		from := 0
		deletes := seed&2 == 0
		for step := range 16 {
			want, old := m.spell(1-from), len(m.stores[from])
			for i := range 1 + random.IntN(3) {
				name := string(rune('A' + 3*step + i))
				// A marker that the source has deleted stands in for one that follows directly.
				if random.IntN(3) == 0 && (!deletes || (want != "" && !strings.HasSuffix(want, "-"))) {
					name = "-"
				}
				m.write(from, name)
				want += name
			}
			check := func(side int) {
				t.Helper()
				source, before := m.spell(from), m.spell(1-from)
				if p := m.sync(side, random.IntN(4) == 0); p.conflict != nil || p.skipped != nil || m.spell(1-from) != want || m.spell(from) != source {
					t.Fatalf("seed %d: %s and %s became %s and %s, want %s: %+v", seed, source, before, m.spell(from), m.spell(1-from), want, p)
				}
			}
			check(from)
			if late := m.stores[from][old]; !late.Marker && random.IntN(3) == 0 {
				m.copy(from, late)
			}
			if !deletes {
				if p := m.plan(1-from, false); p.missing != nil {
					t.Fatalf("seed %d: %s would go back to %s", seed, m.spell(1-from), m.spell(from))
				}
				check(from)
				if random.IntN(8) == 0 { // a new, empty cluster
					m.stores[from] = nil
					m.sync(1-from, true)
				}
				check(1 - from)
				from = random.IntN(2)
				continue
			}
			check(from)
			side, i := 0, random.IntN(len(m.stores[0]))
			if random.IntN(2) == 0 {
				side, i = 1, 0
			}
			rest := strings.NewReplacer(m.stores[side][i].Headers, "", "-", "").Replace(m.spell(side))
			if strings.ContainsAny(m.spell(1-side), rest) { // they still have a version in common
				m.purge(side, i)
				want = m.spell(1)
				check(from)
			}
		}
	}
}

func TestPlansForHistoriesThatHaveDiverged(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(m *model) // after "ab" has been copied
		want     string
		conflict bool
		skipped  int
	}{
		"written on both sides": {func(m *model) {
			m.write(1, "x")
			m.write(0, "c")
		}, "abx", true, 0},
		"written there, deleted here": {func(m *model) {
			m.write(1, "x")
			m.write(0, "-")
		}, "abx", true, 0},
		"written only there": {func(m *model) { m.write(1, "x") }, "abx", false, 0},
		"expired there": {func(m *model) {
			m.write(1, "-")
			m.write(0, "c")
		}, "ab-c", false, 0},
		"a user's restore is no duplicate": {func(m *model) {
			m.add(1, m.stores[1][0], false)
			m.write(0, "c")
		}, "aba", true, 0},
		"a restore of a duplicate stays": {func(m *model) {
			m.copy(0, m.stores[0][0])
			m.add(1, m.stores[1][2], false)
		}, "abaa", false, 0},
		"another source's duplicate stays": {func(m *model) {
			m.copy(0, m.stores[0][1])
			m.stores[1][2].Stamp.Source = "other"
		}, "abb", false, 0},
		"an old backup": {func(m *model) {
			m.evidence[0].Recovered = time.UnixMilli(m.clock)
			m.purge(0, 1)
			m.purge(1, 0)
		}, "b", true, 0},
		"a write after an old backup": {func(m *model) {
			m.evidence[0].Recovered = time.UnixMilli(m.clock)
			m.purge(0, 1)
			m.purge(1, 0)
			m.write(0, "c")
		}, "bac", false, 0},
		"only the marker is left": {func(m *model) {
			m.write(0, "-")
			m.sync(0, false)
			m.purge(1, 0)
			m.purge(1, 0)
		}, "-", false, 0},
		"seeded by migrate": {func(m *model) {
			m.stores[1][1].Stamp.Source = ""
			m.write(0, "c")
		}, "abc", false, 0},
		"seeded by migrate --current": {func(m *model) {
			m.purge(1, 0)
			m.stores[1][0].Stamp.ID, m.stores[1][0].Stamp.Origin = CurrentID, m.stores[0][1].origins()[1]
			m.write(0, "c")
		}, "bc", false, 1},
		"an earlier marker does not stand for a new one": {func(m *model) {
			m.write(0, "-")
			m.write(0, "c")
			m.sync(0, false)
			m.stores[0] = m.stores[0][:2]
			m.write(0, "-")
		}, "ab-c-", false, 0},
		"an unencrypted copy": {func(m *model) {
			m.stores[0][1].Encryption.Algorithm = sseKMS
			m.write(1, "-")
		}, "ab-", false, 1},
	} {
		for _, full := range []bool{false, true} {
			m := &model{keepTimes: true}
			m.write(0, "a")
			m.write(0, "b")
			m.sync(0, false)
			c.change(m)
			if p := m.sync(0, full); m.spell(1) != c.want || (p.conflict != nil) != c.conflict || len(p.skipped) != c.skipped {
				t.Errorf("%s, full=%t: got %s, want %s: %+v", name, full, m.spell(1), c.want, p)
			}
		}
	}
}

// play runs steps such as 0a, in which store 0 writes a. Instead of a name, > syncs to the other
// store, ! copies only the oldest entry, ^ restores that entry, and ~ expires all but the newest.
func (m *model) play(steps string, full bool) (last plan) {
	for step := range strings.FieldsSeq(steps) {
		side := int(step[0] - '0')
		for _, c := range step[1:] {
			switch history := m.stores[side]; c {
			case '>':
				last = m.sync(side, full)
			case '!':
				m.copy(side, history[0])
			case '^':
				m.add(side, history[0], false)
			case '~':
				m.stores[side] = history[len(history)-1:]
			default:
				m.write(side, string(c))
				if c != '-' {
					m.stores[side][len(history)].ETag = string(c)
				}
			}
		}
	}
	return last
}

func TestANewWriteIsNotTakenForAHiddenVersion(t *testing.T) {
	timed := []model{{keepTimes: true}}
	stamped := []model{{keepTimes: true}, {}}
	all := []model{{keepTimes: true}, {}, {keepTimes: true, unstamped: true}, {unstamped: true}}
	for name, c := range map[string]struct {
		models      []model
		steps, want string
		conflict    bool
	}{
		"restored":                       {timed, "0ab> 1^~>", "ab a", true},
		"restored at the destination":    {timed, "0ab> 1^~ 0>", "ab a", true},
		"restored over a marker":         {timed, "0a-> 1^~> 0>", "a-a a", false},
		"restored, and resolved":         {timed, "0ab> 1^~> 0- 1> 0c> 1>", "ab-ac ac", false},
		"restored without expiry":        {stamped, "0ab> 1^> 0>", "aba aba", false},
		"restored while current":         {stamped, "0a> 1^~> 0b>", "ab ab", false},
		"written again":                  {all, "0ab> 1a~>", "ab a", true},
		"written again over a marker":    {stamped, "0x- 1x> 0>", "x-x x", false},
		"written again, then replaced":   {all, "0x- 1x>>y>", "x-xy xy", false},
		"written again, and resolved":    {stamped, "0ab> 1a~> 0- 1> 0c>", "ab-ac ac", false},
		"replaced after the copy":        {all, "0a>b 1> 0>", "ab ab", false},
		"replaced before the copy":       {all[:3], "0ab! 1>", "ab a", false},
		"deleted before the copy":        {all[:3], "0a-! 1> 0>", "a- a-", false},
		"a copy with a raised time":      {stamped, "0a- 1x- 0! 1~> 0>", "a- a-", false},
		"a history that was copied late": {all, "0aaba-> 1> 0>", "aaba- aaba-", false},
		"a marker between late copies":   {all[:3], "0ab-a-> 1> 0>", "ab-a- ab-a-", false},
	} {
		for _, full := range []bool{false, true} {
			for i, m := range c.models {
				p := m.play(c.steps, full)
				if got := m.spell(0) + " " + m.spell(1); got != c.want || (p.conflict != nil) != c.conflict {
					t.Errorf("%s, model %d, full=%t: got %s, want %s: %+v", name, i, full, got, c.want, p)
				}
			}
		}
	}
}

// The stores change roles and expire versions, while users repeat and restore content.
//
//test:race-soak
func TestTheLatestWriteArrivesOrIsAConflict(t *testing.T) {
	for seed := range uint64(testcluster.SoakSize(2000, 50_000)) {
		random := rand.New(rand.NewPCG(seed, 0))
		m, played := &model{keepTimes: true}, "0ab>"
		m.play(played, false)
		for range 8 {
			step := strconv.Itoa(random.IntN(2))
			for range 1 + random.IntN(2) {
				step += string("ab-^"[random.IntN(4)])
			}
			step += []string{">", ">", "~>", ">~"}[random.IntN(4)]
			played += " " + step
			if m.play(step, seed&1 == 0).conflict != nil {
				break
			}
			if a, b := m.spell(0), m.spell(1); a[len(a)-1] != b[len(b)-1] {
				t.Fatalf("seed %d: %s ended with %s and %s", seed, played, a, b)
			}
		}
	}
}

func TestALongHistoryIsNotRead(t *testing.T) {
	for from := range 2 {
		m := &model{keepTimes: true}
		for i := range 200 {
			m.write(0, strconv.Itoa(i))
		}
		m.sync(0, false)
		m.write(from, "new")
		if p := m.plan(from, false); len(p.missing) != 1 || m.reads > 2 {
			t.Errorf("from store %d: %d reads for %+v", from, m.reads, p)
		}
	}
}
