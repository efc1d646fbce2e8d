package condition_test

import (
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/ident"
)

// shows checks that admin info contains each text, or lacks it if it starts with "!".
func (s *sim) shows(texts ...string) {
	s.t.Helper()
	got := s.text()
	for _, text := range texts {
		if part, lacks := strings.CutPrefix(text, "!"); strings.Contains(got, part) == lacks {
			s.t.Errorf("want %q:\n%s", text, got)
		}
	}
}

// refuse has the drives refuse a shard while they have 16 MiB left for others.
func (s *sim) refuse(ids ...ident.Drive) {
	for _, id := range ids {
		s.drives[id] = func(d *admin.DriveInfo) {
			d.State = "full"
			d.ReserveBytes, d.FreeBytes = 100<<20, 120<<20
		}
	}
}

func TestStatusNamesTheDriveThatRefusesShards(t *testing.T) {
	s := newSim(t, standard(4))
	s.damage(0)
	s.shows("Next: Wait; repair runs automatically", "1.9 TiB free for objects")
	s.refuse(4)
	s.shows("DEGRADED: drive 4 is full", "Next: Free space in", "32.0 MiB free for objects, limited by drive 4 (n4)\n")
	for _, f := range s.info().Health.All() {
		if f.Kind == admin.KindRepair && !strings.HasPrefix(f.Advice(), "Make room on drive 4 (n4)") {
			t.Errorf("the advice on repairs is %q", f.Advice())
		}
	}
	s.refuse(1, 2, 3)
	s.shows("CRITICAL", "large writes fail")
	s.fill(2)
	s.kill(4)
	s.shows(" 0 B free for objects, limited by drive 2 (n2), not counting 1 unavailable drive")
}
