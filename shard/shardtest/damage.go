package shardtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

// Damage is a random pattern of faults in the shards of one blob. It may affect every shard, but it
// leaves k good copies of each row, which is the blocks at one offset of all shards.
type Damage struct {
	shards []shardDamage
}

type shardDamage struct {
	whole   string // a fault of all blocks, or ""
	slow    bool
	flipped []int // rows with a wrong bit
	failing []int // rows whose reads fail, as with bad sectors or a truncated file
}

// RandomDamage damages a blob of k+m shards of length bytes. Most rows keep exactly k good blocks.
func RandomDamage(rng *rand.Rand, k, m int, length int64) *Damage {
	d := &Damage{shards: make([]shardDamage, k+m)}
	order, rows := rng.Perm(k+m), shard.Blocks(uint64(length))
	gone := rng.IntN(m)
	for _, i := range order[:gone] {
		d.shards[i].whole = []string{"missing", "down", "hung", "fenced"}[rng.IntN(4)]
	}
	rest := order[gone:]
	d.shards[rest[rng.IntN(len(rest))]].slow = rng.IntN(3) == 0
	truncated, from := rest[0], rng.IntN(3*rows) // in one case of three
	density := 1 + rng.IntN(4)
	for row := range rows {
		room := m - gone
		if row >= from {
			d.shards[truncated].failing = append(d.shards[truncated].failing, row)
			room--
		}
		if rng.IntN(density) != 0 {
			continue
		}
		for _, x := range rng.Perm(len(rest))[:room] {
			s := &d.shards[rest[x]]
			if rng.IntN(4) == 0 {
				s.failing = append(s.failing, row)
			} else {
				s.flipped = append(s.flipped, row)
			}
		}
	}
	return d
}

// Apply damages shard i, which mem holds alone of the blob. Mem.SetFault(nil) and SetDown(false) end
// the faults of the drive. Wrong bits and missing shards stay.
func (d *Damage) Apply(i int, mem *Mem, ref shard.Ref) {
	s := &d.shards[i]
	for _, row := range s.flipped {
		mem.Corrupt(ref, uint64(row)*shard.BlockSize)
	}
	faults := []Fault{func(_ context.Context, c Call) error {
		inRead := func(row int) bool {
			at := uint64(row) * shard.BlockSize
			return c.Offset <= at && at < c.Offset+c.Length
		}
		if c.Op == OpRead && c.Ref.Blob == ref.Blob && slices.ContainsFunc(s.failing, inRead) {
			return oerr.Errorf("shardtest.damage", oerr.Corrupt, "shard %s.%d is unreadable in part", ref.Blob, i)
		}
		return nil
	}}
	if s.slow {
		faults = append(faults, Delay(700*time.Millisecond, OpRead))
	}
	switch s.whole {
	case "missing":
		mem.Drop(ref)
	case "down":
		mem.SetDown(true)
	case "hung":
		faults = append(faults, Hang(OpRead))
	case "fenced":
		faults = append(faults, Fail(oerr.DriveFenced, OpRead))
	}
	mem.SetFault(All(faults...))
}

// Answers reports whether the drive of shard i still serves reads.
func (d *Damage) Answers(i int) bool {
	return d.shards[i].whole == "" || d.shards[i].whole == "missing"
}

// String describes the damage, for a test that fails.
func (d *Damage) String() string {
	var b strings.Builder
	for i, s := range d.shards {
		fmt.Fprintf(&b, "\nshard %d: %+v", i, s)
	}
	return b.String()
}
