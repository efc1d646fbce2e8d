package condition_test

import (
	"slices"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
)

func TestStatusShowsWhereADriveIsMountedNow(t *testing.T) {
	const a, b = "/mnt/d0", "/mnt/d1"
	const c = "/mnt/d2"
	for name, tc := range map[string]struct{ mounted, want []string }{ // drives 10 to 12; "" is absent
		"swapped":                {[]string{b, a, c}, []string{b, a, c}},
		"renamed":                {[]string{a, b, "/new"}, []string{a, b, "/new"}},
		"absent":                 {[]string{a, "", c}, []string{a, b, c}},
		"swapped and absent":     {[]string{b, "", c}, []string{b, a, c}},
		"moved up behind a loss": {[]string{"", a, b}, []string{c, a, b}},
	} {
		s := newSim(t, layout{level: format.Newest, nodes: 4, drives: 3, k: 2, m: 2})
		expect := func(when string, want []string) {
			var got []string
			for _, d := range s.info().Drives[9:] {
				got = append(got, d.Path)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, %s: got %q, want %q", name, when, got, want)
			}
		}
		for i, path := range tc.mounted {
			s.drives[ident.Drive(10+i)] = func(d *admin.DriveInfo) { d.Path = path }
			s.missing[ident.Drive(10+i)] = path == ""
		}
		expect("at the start", tc.want)
		if at := slices.Index(tc.mounted, ""); at >= 0 {
			s.shows("Mount " + tc.want[at] + ",")
		}
		s.startMoves()
		expect("later", tc.want)
		s.kill(4)
		expect("while the node is down", tc.want)
	}
}

func TestTheMapTakesOnlyAValidPath(t *testing.T) {
	for _, tc := range []struct {
		path, want string
	}{
		{"/new", "/new"},
		{"/a\nb", "/mnt/d0"},
	} {
		s := newSim(t, layout{level: format.Newest, nodes: 4, drives: 1, k: 2, m: 2})
		s.apply(cluster.Command{Op: cluster.OpDriveHealth, Drives: []cluster.Drive{{ID: 1, Incarnation: 1, Path: tc.path}}})
		s.drives[1] = func(d *admin.DriveInfo) { d.Path = tc.path }
		before := len(s.log)
		s.startMoves()
		if got := s.View().Drives[1].Path; got != tc.want || len(s.log) > before {
			t.Errorf("%+v: got %q, and %d needless commands", tc, got, len(s.log)-before)
		}
	}
}
