package lossreport

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
)

const pgsPerCommand = 512 // keeps a command within cluster.MaxCommandSize

// missingPG is a placement group that records refer to, but that was added after the restored map was saved.
// It can also be a retired group in which a restored record still has enough shards.
type missingPG struct {
	profile erasure.Profile
	found   [][]ident.Drive // the drives with shards of each slot
}

// noteMissingPG records where the shards of a blob in such a group are.
func (x *scan) noteMissingPG(b *blob) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := &b.record.Blob
	p := x.mu.missing[r.PG]
	if p == nil {
		p = &missingPG{profile: erasure.Profile{K: r.K, M: r.M}}
		p.found = make([][]ident.Drive, p.profile.N())
		x.mu.missing[r.PG] = p
	}
	for _, e := range b.shards {
		if e.matches(r) && int(e.index) < len(p.found) && !slices.Contains(p.found[e.index], e.from.drive.ID) {
			p.found[e.index] = append(p.found[e.index], e.from.drive.ID)
		}
	}
}

func isRetired(v *cluster.View, pg ident.PG) bool {
	return int(pg) < len(v.PGs) && v.PGs[pg].State == cluster.PGRetired
}

// unusedPG fills a gap in the table. It is retired, so that a later report can
// still give it a profile: shards of that group may be on drives that do not answer now.
//
// The gap can be large. An original blob can outlive its row on a drive that was out, and its ID names
// a random group. Relinking a record to it pads the table up to that number, which leaves fewer of the
// 65,536 groups for later profiles.
func unusedPG(previous *cluster.PG) cluster.PG {
	return cluster.PG{ID: previous.ID + 1, Profile: previous.Profile, State: cluster.PGRetired}
}

// restoredTable returns the table with all missing groups, and those among them that v has as retired.
func (x *scan) restoredTable(v *cluster.View) (table, reopened []cluster.PG, _ error) {
	table = slices.Clone(v.PGs)
	requiresRack := v.RequiresRack()
	for _, id := range slices.Sorted(maps.Keys(x.mu.missing)) {
		if int(id) < len(v.PGs) && !isRetired(v, id) {
			continue // another report has restored it
		}
		for len(table) <= int(id) {
			table = append(table, unusedPG(&table[len(table)-1]))
		}
		p := x.mu.missing[id]
		if table[id] = (cluster.PG{ID: id, Profile: p.profile, Drives: p.drives(v, requiresRack)}); table[id].Drives == nil {
			return nil, nil, fmt.Errorf("placement group %d needs %d drives, so add more", id, p.profile.N())
		}
		if isRetired(v, id) {
			reopened = append(reopened, table[id])
		}
	}
	for i := len(v.PGs); i < len(table); i++ {
		table[i].Set = table[i].ID
		if i > len(v.PGs) && table[i].Profile == table[i-1].Profile {
			table[i].Set = table[i-1].Set
		}
	}
	return table, reopened, nil
}

// restorePGs adds the missing groups to the map. Shards that are not on their slot's drive then count as misplaced.
// It runs after the scan.
func (x *scan) restorePGs(ctx context.Context, v *cluster.View) error {
	table, reopened, err := x.restoredTable(v)
	if err != nil {
		return err
	}
	for _, pgs := range [][]cluster.PG{reopened, table[len(v.PGs):]} {
		for batch := range slices.Chunk(pgs, pgsPerCommand) {
			if err := x.exec(ctx, &cluster.Command{Op: cluster.OpRestorePGs, PGs: batch}); err != nil {
				return err
			}
		}
	}
	for id, p := range x.mu.missing {
		for slot, drives := range p.found {
			// Nothing would fill a working drive that has none of the slot's shards. A move does, whatever its source.
			if holders := table[id].Drives; len(drives) == 0 && slot < len(holders) && !v.Drives[holders[slot]].Failed() {
				x.mu.misplaced[cluster.SlotMove{PG: id, Slot: uint8(slot), From: holders[(slot+1)%len(holders)]}] = true
			}
			for _, d := range drives {
				if slot >= len(table[id].Drives) || d != table[id].Drives[slot] {
					x.mu.misplaced[cluster.SlotMove{PG: id, Slot: uint8(slot), From: d}] = true
				}
			}
		}
	}
	clear(x.mu.missing)
	return nil
}

// drives gives each slot a drive that has its shards. It returns nil if the cluster has too few drives.
func (p *missingPG) drives(v *cluster.View, requiresRack bool) []ident.Drive {
	drives, nodes := make([]ident.Drive, len(p.found)), map[ident.Node]bool{}
	for slot, found := range p.found {
		if i := slices.IndexFunc(found, func(d ident.Drive) bool { return !slices.Contains(drives, d) }); i >= 0 {
			drives[slot], nodes[v.Drives[found[i]].Node] = found[i], true
		}
	}
	// A slot without shards gets a failed drive if there is one, so that it is rebuilt. Otherwise it gets a new node.
	rank := func(d *cluster.Drive) int {
		switch {
		case requiresRack && v.Nodes[d.Node].Rack == "": // a slot there would turn racks off
			return -1
		case v.GivenUp(d) || d.Failed():
			return 2
		case !nodes[d.Node]:
			return 1
		}
		return 0
	}
	for slot := range drives {
		if drives[slot] != 0 {
			continue
		}
		var best *cluster.Drive
		for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
			if d := v.Drives[id]; d.State != cluster.DriveRemoved && !slices.Contains(drives, id) && (best == nil || rank(d) > rank(best)) {
				best = d
			}
		}
		if best == nil {
			return nil
		}
		drives[slot], nodes[best.Node] = best.ID, true
	}
	return drives
}
