package cluster

import (
	"testing"
	"time"

	"objstore/internal/ident"
)

func TestTheControllerRestsOnlyWhileNothingHappens(t *testing.T) {
	const interval = restInterval / 4
	for event, cause := range map[string]func(*simulation){
		"gossip suspects a node": func(s *simulation) { s.controller.cfg.Alive = func(id ident.Node) bool { return id != 2 } },
		"a member is silent":     func(s *simulation) { s.raft.dead = map[ident.Node]bool{2: true} },
		"group 0 changes":        func(s *simulation) { s.setOut(false, 1) },
	} {
		s := simulate(t, 1, 3, 1)
		c := s.controller
		now := s.controller.cfg.Now()
		alive := s.controller.cfg.Alive
		c.cfg.Interval, c.cfg.Now = interval, func() time.Time { return now }
		c.forget() // all groups are audited now, and not again before the test ends
		run := func(d time.Duration) (passes int) {
			for range d / interval {
				now = now.Add(interval)
				if !c.resting(t.Context()) {
					pass(t, c, s.raft, 1)
					passes++
				}
			}
			return passes
		}
		expectRest := func(when string) {
			run(2 * restAfter)
			if n := run(4 * restInterval); n != 4 {
				t.Errorf("%s %s: %d passes in four intervals of rest", when, event, n)
			}
		}
		expectRest("before")
		for run(interval) == 0 { // so that the next pass is not due anyway
			if now.Sub(c.activity.passedAt) > restInterval {
				t.Fatal("the rest does not end")
			}
		}
		cause(s)
		if n := run(8 * interval); n != 8 {
			t.Errorf("%s: only %d of 8 passes", event, n)
		}
		c.cfg.Alive, s.raft.dead = alive, nil
		expectRest("after")
	}
}
