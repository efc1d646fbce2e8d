package object

import (
	"errors"
	"fmt"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// target is where one shard of a blob is, as one view has it.
type target struct {
	node  ident.Node
	ref   shard.Ref
	stat  *driveStat
	alive bool // by the hint

	// Set only for reads of a slot that is moving (holders.go).
	source     bool    // the drive held the slot earlier
	moving     bool    // the blob is older than the move
	lastResort bool    // asked only if no other shard can be
	next       *target // the drive to ask if this one fails
}

// targets returns the places of all shards of a blob. A placement group or drive that the view does not know is
// Unavailable: the view may be old.
func (e *Engine) targets(v *cluster.View, pg ident.PG, blob ident.ID, n int) ([]target, error) {
	const op = "object.targets"
	if int(pg) >= len(v.PGs) {
		return nil, oerr.Errorf(op, oerr.Unavailable, "placement group %d: view %d has %d of them", pg, v.Index, len(v.PGs))
	}
	drives := v.PGs[pg].Drives
	if len(drives) != n {
		return nil, oerr.Errorf(op, oerr.Unavailable, "placement group %d has %d drives, expected %d", pg, len(drives), n)
	}
	ts := make([]target, n)
	for i, id := range drives {
		d := v.Drives[id]
		if d == nil {
			return nil, oerr.Errorf(op, oerr.Unavailable, "drive %d of placement group %d is not in view %d", id, pg, v.Index)
		}
		ts[i] = e.target(v, d, blob, uint8(i))
	}
	return ts, nil
}

func (e *Engine) target(v *cluster.View, d *cluster.Drive, blob ident.ID, index uint8) target {
	return target{
		node:  d.Node,
		ref:   shard.Ref{Drive: d.ID, Incarnation: d.Incarnation, Epoch: v.Epoch, Blob: blob, Index: index},
		stat:  e.drives.get(d.ID),
		alive: d.State != cluster.DriveRemoved && e.d.Alive(d.Node),
	}
}

// choosePG picks a placement group for a new blob by the health that this engine has seen.
func (e *Engine) choosePG(v *cluster.View, blob ident.ID) (*cluster.PG, error) {
	now := time.Now()
	return v.ChoosePG(blob, func(pg *cluster.PG) int { return e.sick(v, pg, now) })
}

// sick counts members of pg that are likely to refuse or delay a write.
func (e *Engine) sick(v *cluster.View, pg *cluster.PG, now time.Time) int {
	n := 0
	for _, id := range pg.Drives {
		d := v.Drives[id]
		if d == nil || d.State != cluster.DriveActive || !e.d.Alive(d.Node) {
			n++
			continue
		}
		if s := e.drives.get(id); s.isSuspect(now) || s.isFull(now) {
			n++
		}
	}
	return n
}

// stale reports whether err says that the caller's map is older than the drive's.
func stale(err error) bool {
	return oerr.Is(err, oerr.StaleEpoch) || oerr.Is(err, oerr.WrongIncarnation)
}

var errNoAnswer = errors.New("no answer")

// shardErrors says on one line what became of shards; errs has nil for those that are well.
func shardErrors(ts []target, errs []error) error {
	var all error
	for i, err := range errs {
		switch {
		case err == nil:
		case all == nil:
			all = fmt.Errorf("shard %d on drive %d: %w", i, ts[i].ref.Drive, err)
		default:
			all = fmt.Errorf("%w; shard %d on drive %d: %w", all, i, ts[i].ref.Drive, err)
		}
	}
	return all
}
