package cluster

import (
	"slices"
	"testing"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func TestABlobGoesToTheHealthiestOfAFewGroupsOfTheDefaultProfile(t *testing.T) {
	v := formed(t, 4, 2).s.View()
	blob := ident.ID{1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 4}
	well := func(*PG) int { return 0 }
	pg, err := v.ChoosePG(blob, well)
	if err != nil || pg.ID != 1 {
		t.Fatalf("all are well: group %v, %v; expected the first that the id names", pg, err)
	}
	sick := map[ident.PG]int{1: 2, 2: 1, 3: 3, 4: 1}
	if pg, err = v.ChoosePG(blob, func(p *PG) int { return sick[p.ID] }); err != nil || pg.ID != 2 {
		t.Fatalf("none is well: group %v, %v; expected the first of the least sick", pg, err)
	}
	for _, id := range []ident.PG{1, 2, 3, 4} { // two of four leave no quorum
		sick[id] = 2
	}
	sick[5] = 2
	if pg, err = v.ChoosePG(blob, func(p *PG) int { return sick[p.ID] }); err != nil || pg.ID != 6 {
		t.Fatalf("none of the few takes a write: group %v, %v; expected the next that does", pg, err)
	}
	if pg, err = v.ChoosePG(blob, func(p *PG) int { return 3 - min(int(p.ID), 2)/2 }); err != nil || pg.ID != 2 {
		t.Fatalf("none takes a write: group %v, %v; expected the first of the least sick", pg, err)
	}
	other := *v
	other.PGs = slices.Clone(v.PGs)
	for i := range other.PGs {
		if i != 100 {
			other.PGs[i].Profile = erasure.Profile{K: 1}
		}
	}
	if pg, err = other.ChoosePG(blob, well); err != nil || pg.ID != 100 {
		t.Fatalf("one group of the default profile: group %v, %v; expected that one", pg, err)
	}
	other.Formed = false
	if _, err = other.ChoosePG(blob, well); !oerr.Is(err, oerr.Unavailable) {
		t.Fatalf("not formed: %v, expected unavailable", err)
	}
	other.Formed, other.PGs = true, other.PGs[:100]
	if _, err = other.ChoosePG(blob, well); !oerr.Is(err, oerr.Unavailable) {
		t.Fatalf("no group of the profile: %v, expected unavailable", err)
	}
}

func TestBlobsSpreadEvenlyOverTheGroupsOfTheDefaultProfile(t *testing.T) {
	const groups, perGroup = 128, 400
	v := *formed(t, 4, 2).s.View()
	v.PGs = make([]PG, 10*groups)
	for i := range v.PGs {
		v.PGs[i] = PG{ID: ident.PG(i), Profile: erasure.Profile{K: 1}}
		if i/(groups/2) == 3 || i/(groups/2) == 19 { // two sets
			v.PGs[i].Profile = v.Profile
		}
	}
	r, blobs := rng{1}, map[ident.PG]int{}
	for range groups * perGroup {
		var blob ident.ID
		for i := range blob {
			blob[i] = byte(r.next())
		}
		pg, err := v.ChoosePG(blob, func(*PG) int { return 0 })
		if err != nil || pg.Profile != v.Profile {
			t.Fatalf("group %v, %v; expected one of profile %s", pg, err, v.Profile)
		}
		blobs[pg.ID]++
	}
	for id, n := range blobs {
		if n < perGroup*3/4 || n > perGroup*5/4 { // five standard deviations
			t.Errorf("group %d got %d blobs, expected about %d", id, n, perGroup)
		}
	}
}
