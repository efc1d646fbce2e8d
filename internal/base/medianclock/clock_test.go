package medianclock

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"objstore/internal/ident"
)

const (
	year = 365 * 24 * time.Hour
	// unset is the error of a clock that shows a machine's default date.
	unset = -27 * year
	// silent stands for a peer that does not answer.
	silent = time.Duration(-1)
)

var start = time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)

// rig is node 1's clock in simulated time.
type rig struct {
	*Clock
	elapsed time.Duration
	own     time.Duration // the error of node 1's clock
}

func newRig(size int) *rig {
	r := &rig{}
	r.Clock = New(1, func() (int64, int64) { return r.wall(r.own), r.elapsed.Milliseconds() })
	r.SetSize(size)
	r.SetEarliest(start.Add(-2 * year))
	return r
}

func (r *rig) wall(wrongBy time.Duration) int64 { return start.Add(r.elapsed).Add(wrongBy).UnixMilli() }

// poll lets the earlier readings grow old, gives nodes 1, 2 and so on their errors, and reads the time.
func (r *rig) poll(wrong ...time.Duration) Time {
	r.elapsed += 2 * recentAge
	r.own = wrong[0]
	for i, wrongBy := range wrong[1:] {
		if wrongBy != silent {
			r.Record(ident.Node(i+2), r.wall(wrongBy))
		}
	}
	return r.Read()
}

func (r *rig) errorOf(t Time) time.Duration { return duration(t.NowMS - r.wall(0)) }

type offsets = []time.Duration

func TestWhichTimeANodeUses(t *testing.T) {
	const second, minute, none = time.Second, time.Minute, silent
	for name, tt := range map[string]struct {
		polls []offsets
		want  time.Duration // the error of the time, or none
	}{
		"a clock within the tolerance is used":      {[]offsets{{4 * second, 0, 0}}, 4 * second},
		"a clock beyond it is replaced":             {[]offsets{{6 * second, 0, 0}}, 0},
		"one wrong peer of two":                     {[]offsets{{0, 0, year}}, 0},
		"clocks are spread over a minute":           {[]offsets{{minute, 0, 20 * second, 40 * second, -second}}, 20 * second},
		"an even split at the start":                {[]offsets{{year, year, 0, 0}}, 0},
		"half of the clocks step forward":           {[]offsets{{0, 0, 0, 0}, {year, year, 0, 0}}, 0},
		"half of the clocks step back":              {[]offsets{{0, 0, 0, 0}, {-year, -year, 0, 0}}, 0},
		"two peers outvote a steady clock":          {[]offsets{{0, 0, 0}, {0, year, year}}, year},
		"a pair starts 14 minutes apart":            {[]offsets{{14 * minute, 0}}, 0},
		"a pair starts 16 minutes apart":            {[]offsets{{16 * minute, 0}}, none},
		"that pair is corrected":                    {[]offsets{{16 * minute, 0}, {0, 0}}, 0},
		"the only peer steps":                       {[]offsets{{0, 0}, {0, year}}, 0},
		"a step with one peer":                      {[]offsets{{0, 0}, {-year, 0}, {-year, 0}}, 0},
		"both clocks of a pair are corrected":       {[]offsets{{-year, -year}, {0, 0}}, 0},
		"a step without peers":                      {[]offsets{{0, 0, 0}, {year, silent, silent}}, 0},
		"no peer has answered":                      {[]offsets{{0, silent, silent}}, none},
		"a single node follows its clock":           {[]offsets{{0}, {year}}, year},
		"right nodes fail, and keep their votes":    {[]offsets{{0, 0, 0, 0, 0}, {year, year, 0, silent, silent}}, 0},
		"a minority starts first":                   {[]offsets{{year, year, silent, silent, silent}, {year, year, 0, silent, silent}}, none},
		"a minority is 14 minutes ahead at a start": {[]offsets{{14 * minute, 14 * minute, 0, silent, silent}}, 0},
		"it stays so":                               {[]offsets{{14 * minute, 14 * minute, 0, 0, silent}, {14 * minute, 14 * minute, 0, 0, silent}}, 0},
		"the others follow it":                      {[]offsets{{year, year, silent, silent, silent}, {year, year, 0, 0, 0}}, 0},
		"a start with a dead node and a wrong one":  {[]offsets{{0, year, 0, 0, silent}}, 0},
		"a start with most nodes dead":              {[]offsets{{0, 0, silent, silent, silent}}, none},
		"they stay dead":                            {[]offsets{{0, 0, silent, silent, silent}, {0, 0, silent, silent, silent}}, 0},
		"a start with half of the nodes dead":       {[]offsets{{0, 0, silent, silent}}, 0},
		"nodes that have not answered yet count":    {[]offsets{{0, 0, 0, silent, silent}, {year, year, 0, silent, silent}}, 0},
		"most clocks were never set":                {[]offsets{{unset, unset, 0}}, 0},
		"no clock was set":                          {[]offsets{{unset, unset, unset}}, none},
		"all running clocks are reset":              {[]offsets{{0, 0, 0}, {unset, unset, unset}}, 0},
	} {
		r := newRig(len(tt.polls[0]))
		var now Time
		for _, poll := range tt.polls {
			now = r.poll(poll...)
		}
		got := none
		if now.Agreed {
			got = r.errorOf(now)
		}
		if got != tt.want {
			t.Errorf("%s: the time is wrong by %s, want %s (%s means that there is none)", name, got, tt.want, none)
		}
	}
}

func TestTheVotesOfDeadNodesEnd(t *testing.T) {
	r := newRig(5)
	r.poll(year, year, year, year, year)
	if got := r.errorOf(r.poll(0, 0, silent, silent, silent)); got != year {
		t.Errorf("two nodes of five have moved the time to %s", got)
	}
	r.elapsed += voteLifetime
	if got := r.errorOf(r.poll(0, 0, silent, silent, silent)); got != 0 {
		t.Errorf("the time is still wrong by %s", got)
	}
}

func TestTheTimeOfAMinorityIsNotConfirmed(t *testing.T) {
	r := newRig(5)
	r.poll(year, year, silent, silent, silent)
	if now := r.poll(year, year, silent, silent, silent); !now.Agreed || now.Confirmed {
		t.Errorf("two nodes of five: got %+v", now)
	}
	if now := r.poll(year, year, 0, 0, 0); !now.Confirmed || r.errorOf(now) != 0 {
		t.Errorf("all nodes: got %+v", now)
	}
}

func TestTheLastNodeOfAShrunkenClusterFollowsItsClock(t *testing.T) {
	r := newRig(2)
	r.poll(year, year)
	r.SetSize(1)
	if got := r.errorOf(r.poll(0)); got != 0 {
		t.Errorf("the time is wrong by %s", got)
	}
}

func TestADelayedMessageDoesNotReplaceARecentAnswer(t *testing.T) {
	r := newRig(3)
	r.poll(0, 0, 0)
	overhear := func(after, wrongBy time.Duration) time.Duration {
		r.elapsed += after
		r.Overhear(1, r.wall(-year)) // Another drive of this node is no second opinion.
		r.Overhear(2, r.wall(wrongBy))
		r.Overhear(3, r.wall(wrongBy))
		return r.errorOf(r.Read())
	}
	if got := overhear(time.Second, -time.Minute); got != 0 {
		t.Errorf("delayed messages have moved the time by %s", got)
	}
	if got := overhear(time.Second, time.Minute); got != time.Minute {
		t.Errorf("a step forward has moved the time by %s", got)
	}
	if got := overhear(recentAge, -time.Minute); got != -time.Minute {
		t.Errorf("peers that are only overheard have moved the time by %s", got)
	}
}

// Each of 512 nodes is probed every 51 s.
func TestReadingsOfALargeClusterStayRecentBetweenProbes(t *testing.T) {
	for _, c := range []struct {
		size  int
		after time.Duration
		want  int
	}{{24, 9 * time.Second, 24}, {24, 11 * time.Second, 1}, {512, 2 * time.Minute, 512}, {512, 3 * time.Minute, 1}} {
		r := newRig(c.size)
		r.poll(make([]time.Duration, c.size)...)
		r.elapsed += c.after
		if got := len(r.Compare().Offsets); got != c.want {
			t.Errorf("%+v: %d clocks are compared", c, got)
		}
	}
}

// Right clocks are spread over a minute. A minority steps at will, and any peer may fall silent.
func TestAMinorityNeverMovesTheTime(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		size := 3 + random.IntN(22)
		wrong := random.Perm(size)[:(size-1)/2]
		r, heard := newRig(size), map[int]bool{0: true}
		for range 30 {
			poll := make(offsets, size)
			for i := range poll {
				poll[i] = time.Duration(random.IntN(60)) * time.Second
				if slices.Contains(wrong, i) {
					poll[i] = offsets{year, year, -year, 10 * time.Minute, 0}[random.IntN(5)]
				}
				if i > 0 && random.IntN(2) == 0 {
					poll[i] = silent
				} else {
					heard[i] = true
				}
			}
			now := r.poll(poll...)
			if len(heard) == size && !now.Agreed {
				t.Fatalf("seed %d: all clocks are known, but there is no time", seed)
			}
			if got := r.errorOf(now); now.Confirmed && (got < -Tolerance || got > time.Minute+Tolerance) {
				t.Fatalf("seed %d: the time is wrong by %s with the clocks %v", seed, got, poll)
			}
		}
	}
}

func TestWhichNodesAreKnownToRefuseSignatures(t *testing.T) {
	const hour = time.Hour
	for name, tt := range map[string]struct {
		poll offsets
		want []ident.Node
	}{
		"14 minutes ahead":           {offsets{14 * time.Minute, 0, 0}, nil},
		"15 minutes ahead":           {offsets{MaxSkew, 0, 0}, []ident.Node{1}},
		"one ahead and one behind":   {offsets{0, hour, -hour, 0, 0}, []ident.Node{2, 3}},
		"one of four":                {offsets{0, 0, 0, year}, []ident.Node{4}},
		"a pair cannot tell":         {offsets{hour, 0}, nil},
		"two halves cannot tell":     {offsets{hour, hour, 0, 0}, nil},
		"three opinions cannot tell": {offsets{hour, 0, -hour}, nil},
		"dead nodes are not asked":   {offsets{hour, hour, hour, silent, silent, silent, silent}, nil},
		"most were never set":        {offsets{unset, unset, 0}, []ident.Node{1, 2}},
		"none was set":               {offsets{unset, unset, unset}, nil},
		"centuries apart":            {offsets{280 * year, 0, 0}, []ident.Node{1}},
	} {
		r := newRig(len(tt.poll))
		r.poll(make(offsets, len(tt.poll))...)
		r.poll(tt.poll...)
		if got := slices.Sorted(maps.Keys(r.Compare().Skewed)); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
		r.poll(make(offsets, len(tt.poll))...)
		if got := r.Compare().Skewed; len(got) > 0 {
			t.Errorf("%s: after the correction, got %v", name, got)
		}
	}
}

func TestOffsetsAreFromTheClustersTime(t *testing.T) {
	r := newRig(4)
	r.poll(year, 0, 0, -time.Minute)
	want := map[ident.Node]time.Duration{1: year, 2: 0, 3: 0, 4: -time.Minute}
	if got := r.Compare(); got.Disputed || !maps.Equal(got.Offsets, want) {
		t.Errorf("got %+v", got)
	}
	r = newRig(2)
	r.poll(year, 0)
	r.poll(year, 0)
	if got := r.Compare(); !got.Disputed || got.Offsets[2] != -year {
		t.Errorf("a pair that disagrees: got %+v", got)
	}
}

func TestNowFollowsThePeers(t *testing.T) {
	c := New(1, System)
	right := time.Now().Add(-year)
	c.Record(2, right.UnixMilli())
	c.Record(3, right.UnixMilli())
	if got := c.Now(); got.Sub(right).Abs() > time.Hour {
		t.Errorf("got %s, want about %s", got, right)
	}
}
