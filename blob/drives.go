package blob

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/blob/clientload"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// Drives is the cluster's drives as one node sees them: where they are, how to reach them and how
// they have behaved. All exported fields are required, and must not change after the first call.
//
// Client requests and background work each have a Drives, because they count bytes and judge
// liveness differently. They share the HealthTable.
type Drives struct {
	*HealthTable

	Self        ident.Node // its shards are preferred where there is a choice
	Cluster     cluster.Source
	Dialer      shard.Dialer
	Alive       func(ident.Node) bool                                     // a hint
	Count       func(transport, op string, bytes int, took time.Duration) // each shard byte once
	OnEvent     func(Event)                                               // must not block
	SyncTimeout time.Duration
	Load        *clientload.Meter // may be nil

	Codecs erasure.Codecs
}

// Target is one place of one shard, as one view has it.
type Target struct {
	Node   ident.Node
	Ref    shard.Ref
	Health *Health
	Alive  bool // by the hint
	Slow   bool // it works, but is awaited only if the other drives do not suffice

	// Only Holders sets these, for a slot that is moving.
	Source     bool    // the drive held the slot earlier
	Moving     bool    // the blob is older than the move
	LastResort bool    // to be asked only if no other shard can be
	Next       *Target // the drive to ask if this one fails
}

// Prompt reports whether the drive is likely to answer without delay.
func (t *Target) Prompt(now time.Time) bool { return t.Alive && !t.Slow && !t.Health.Suspect(now) }

// Target returns the place of a shard on a given drive.
func (d *Drives) Target(v *cluster.View, drive *cluster.Drive, id ident.ID, index uint8) Target {
	return Target{
		Node:   drive.Node,
		Ref:    shard.Ref{Drive: drive.ID, Incarnation: drive.Incarnation, Epoch: v.Epoch, Blob: id, Index: index},
		Health: d.Health(drive.ID),
		Alive:  drive.State != cluster.DriveRemoved && d.Alive(drive.Node),
		Slow:   d.Slow != nil && d.Slow(drive.Node, drive.ID),
	}
}

// Targets returns the places of a blob's n shards. A placement group or drive that the view does
// not know is Unavailable, because the view may be old.
func (d *Drives) Targets(v *cluster.View, pg ident.PG, id ident.ID, n int) ([]Target, error) {
	const op = "blob.targets"
	if int(pg) >= len(v.PGs) || len(v.PGs[pg].Drives) != n {
		return nil, oerr.Errorf(op, oerr.Unavailable, "view %d has no placement group %d of %d drives", v.Index, pg, n)
	}
	targets := make([]Target, n)
	for i, drive := range v.PGs[pg].Drives {
		if v.Drives[drive] == nil {
			return nil, oerr.Errorf(op, oerr.Unavailable, "drive %d of placement group %d is not in view %d", drive, pg, v.Index)
		}
		targets[i] = d.Target(v, v.Drives[drive], id, uint8(i))
	}
	return targets, nil
}

// Endpoint returns where a shard of this length is read or written. Its bytes count under op.
func (d *Drives) Endpoint(node ident.Node, length int64, op string) shard.Endpoint {
	ep, transport := d.Dialer.Endpoint(node, uint64(length))
	return shard.Counted(ep, transport, func(transport string, bytes int, took time.Duration) {
		d.Count(transport, op, bytes, took)
	})
}

// Sync returns a view that is at least as new as every change that was acknowledged before.
func (d *Drives) Sync(ctx context.Context) (*cluster.View, error) {
	ctx, cancel := context.WithTimeout(ctx, d.SyncTimeout)
	defer cancel()
	v, err := d.Cluster.Sync(ctx)
	return v, oerr.Wrap("blob.sync", err)
}

// IsStale reports whether err says that the caller's map is older than the drive's.
func IsStale(err error) bool {
	return oerr.Is(err, oerr.StaleEpoch) || oerr.Is(err, oerr.WrongIncarnation)
}

// ErrNoAnswer stands for the outcome of a call that had not ended when it was needed.
var ErrNoAnswer = errors.New("no answer")

// ShardErrors says on one line what became of each shard whose error is not nil.
func ShardErrors(targets []Target, errs []error) (all error) {
	for i, err := range errs {
		switch {
		case err == nil:
		case all == nil:
			all = fmt.Errorf("shard %d on drive %d: %w", i, targets[i].Ref.Drive, err)
		default:
			all = fmt.Errorf("%w; shard %d on drive %d: %w", all, i, targets[i].Ref.Drive, err)
		}
	}
	return all
}

// Ended returns the error of an operation whose context has ended, or nil if it has not.
func Ended(ctx context.Context, op string) error {
	if err := ctx.Err(); err != nil {
		return oerr.E(op, oerr.KindOf(err), err)
	}
	return nil
}
