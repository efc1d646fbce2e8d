package host

import (
	"testing"

	"objstore/internal/ident"
)

func TestWhichClocksAreTrusted(t *testing.T) {
	const minute, far = 60_000, tenYearsMS
	// A moment has the errors of this node's clock and of the peers that it hears. The peers of earlier moments have expired.
	type moment struct {
		own   int64
		peers []int64
	}
	agreed := moment{0, []int64{0, 0}}
	for name, tt := range map[string]struct {
		history []moment
		alone   bool // the group has no voter on another node
		want    bool
	}{
		"one wrong peer of two":                {[]moment{{0, []int64{0, far}}}, false, true},
		"6 s from two peers":                   {[]moment{{6000, []int64{0, 0}}}, false, false},
		"two peers outvote a steady clock":     {[]moment{agreed, {0, []int64{far, far}}}, false, false},
		"14 minutes from one peer":             {[]moment{{14 * minute, []int64{0}}}, false, true},
		"16 minutes from one peer":             {[]moment{{16 * minute, []int64{0}}}, false, false},
		"the only peer steps":                  {[]moment{agreed, {0, []int64{far}}}, false, true},
		"a step with one peer":                 {[]moment{agreed, {far, []int64{0}}, {far, []int64{0}}}, false, false},
		"a step is undone":                     {[]moment{agreed, {far, []int64{0}}, {0, []int64{0}}}, false, true},
		"both clocks are corrected":            {[]moment{{-far, []int64{-far}}, {0, []int64{0}}}, false, true},
		"a steady clock without peers":         {[]moment{agreed, {0, nil}}, false, true},
		"a step without peers":                 {[]moment{agreed, {-far, nil}}, false, false},
		"the peers that disagreed fall silent": {[]moment{{far, []int64{0, 0}}, {far, nil}}, false, false},
		"a single node follows its clock":      {[]moment{{0, nil}, {far, nil}}, true, true},
		"a lone replica heeds other nodes":     {[]moment{{far, []int64{0, 0}}}, true, false},
	} {
		c := newCore(&Config{Node: 1}, &metrics{})
		for _, m := range tt.history {
			c.monotonicMS += 2 * clockPeerExpiryMS
			now := 5*far + c.monotonicMS
			c.nowMS = now + m.own
			c.clock.sample(c, 1, c.nowMS) // from another drive of this node, which is no second opinion
			for i, peer := range m.peers {
				c.clock.sample(c, ident.Node(i+2), now+peer)
			}
			c.clock.tick(c)
		}
		r := &replica{members: []Member{{Node: 1}, {Node: 1}, {Node: 2, Learner: tt.alone}}}
		if got := c.clock.allows(c, r); got != tt.want {
			t.Errorf("%s: trusted is %v", name, got)
		}
	}
}
