package node

import (
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/wire"
)

func TestTheInternodePortOverridesGossip(t *testing.T) {
	for name, c := range map[string]struct {
		gossip         string
		path           wire.PathState
		heardAgo       time.Duration
		alive, running bool
	}{
		"the gossip port is closed":          {"dead", wire.PathDirect, time.Hour, true, true},
		"and a link is cut":                  {"dead", wire.PathRelayed, time.Hour, true, true},
		"it was closed from the start":       {"unknown", wire.PathDirect, time.Hour, true, true},
		"only the internode port is shut":    {"alive", wire.PathUnreachable, time.Hour, true, true},
		"all ports are closed, but it calls": {"dead", wire.PathUnreachable, 0, false, true},
		"dead":                               {"dead", wire.PathUnreachable, time.Hour, false, false},
		"dead, and not probed yet":           {"dead", wire.PathUnknown, time.Hour, false, false},
		"shut out by a recovery":             {"excluded", wire.PathDirect, 0, false, false},
		"nothing is known":                   {"unknown", wire.PathUnknown, time.Hour, true, false},
	} {
		l := liveness{
			gossip:  func(ident.Node) (bool, bool) { return c.gossip == "alive", c.gossip != "unknown" },
			allowed: func(ident.Node) bool { return c.gossip != "excluded" },
			path:    func(ident.Node) wire.Path { return wire.Path{State: c.path} },
			heard:   func(ident.Node) time.Time { return time.Now().Add(-c.heardAgo) },
		}
		if running, _ := l.Running(2); l.Alive(2) != c.alive || running != c.running {
			t.Errorf("%s: alive %t, running %t, expected %t and %t", name, l.Alive(2), running, c.alive, c.running)
		}
	}
}
