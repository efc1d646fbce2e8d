package cluster

import (
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	pgTries = 4  // random placement groups that are looked at for one blob
	pgMore  = 64 // looked at when none of them takes a write
)

// ChoosePG picks a placement group of the default profile for a new blob: the healthiest of a few, chosen by the random
// id of the blob, or one behind them that can have a write quorum. sick counts the members of a group that are likely to
// refuse or delay a write. It is a pure function of its arguments. The error is Unavailable: the cluster is not formed, or no
// group has the default profile.
func (v *View) ChoosePG(blob ident.ID, sick func(*PG) int) (*PG, error) {
	const op = "cluster.choose_pg"
	if !v.Formed || len(v.PGs) == 0 {
		return nil, oerr.Errorf(op, oerr.Unavailable, "the cluster is not formed yet: view %d has no placement groups", v.Index)
	}
	var best *PG
	bestSick, first := -1, 0
	for try := range pgTries {
		at := v.drawPG(binary.LittleEndian.Uint32(blob[4*try:]))
		if try == 0 {
			first = at
		}
		pg := &v.PGs[at]
		if !pg.Takes(v.Profile) {
			continue // of another layout; new blobs follow the default one
		}
		n := sick(pg)
		if best == nil || n < bestSick {
			best, bestSick = pg, n
		}
		if n == 0 {
			return pg, nil
		}
	}
	// Of the few, none takes a write: others may, and there may be one for a thousand of another profile.
	quorum, seen := v.Profile.WriteQuorum(), 0
	for i := 1; i < len(v.PGs) && (best == nil || v.Profile.N()-bestSick < quorum && seen < pgMore); i++ {
		pg := &v.PGs[(first+i)%len(v.PGs)]
		if !pg.Takes(v.Profile) {
			continue
		}
		seen++
		if n := sick(pg); best == nil || n < bestSick {
			best, bestSick = pg, n
		}
	}
	if best != nil {
		return best, nil
	}
	return nil, oerr.Errorf(op, oerr.Unavailable, "view %d has no placement group of profile %s", v.Index, v.Profile)
}

// drawPG maps a random number to the index of a placement group, uniformly among those of the default profile. It draws
// again when it meets another profile, and gives up only if next to no group has the default one.
func (v *View) drawPG(random uint32) int {
	at, r := int(random%uint32(len(v.PGs))), rng{uint64(random)}
	for left := len(v.PGs); left > 0 && !v.PGs[at].Takes(v.Profile); left-- {
		at = r.intn(len(v.PGs))
	}
	return at
}
