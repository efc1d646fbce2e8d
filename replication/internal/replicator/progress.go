package replicator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"objstore/copier"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

// maxUncommittedSkips makes keys wait while that many skipped versions are only in memory.
const maxUncommittedSkips = 10000

// progress is what the consumer has learned since its last checkpoint.
type progress struct {
	revision uint64 // of the state after the last finished commit
	cursor   uint64 // of the last checkpoint
	rows     map[string]rowUpdate
	added    uint64 // at least the number of rows that are new
	skipped  []metadata.SkippedVersion
	inFlight *checkpoint // or nil
}

// rowUpdate removes a key's retry row, writes it, or does both in that order.
type rowUpdate struct {
	remove bool
	row    *metadata.Retry
}

// checkpoint is progress that is being committed.
type checkpoint struct {
	rows     map[string]rowUpdate
	added    uint64
	revision atomic.Uint64 // set when it has been committed
}

// put writes a retry row. exists says that the key is known to have one.
func (p *progress) put(row metadata.Retry, exists bool) {
	u := p.rows[row.Key]
	if u.row != nil {
		row.Position, row.Since = min(row.Position, u.row.Position), u.row.Since
	} else if !exists {
		p.added++
	}
	p.rows[row.Key] = rowUpdate{u.remove, &row}
}

// resolve removes the row of a key whose whole history has been copied. If changes were released
// meanwhile, their row takes its place.
func (p *progress) resolve(key string, released *metadata.Retry) {
	p.rows[key] = rowUpdate{remove: true, row: released}
}

func (p *progress) skip(key string, versions []copier.Skip) error {
	if len(p.skipped) >= maxUncommittedSkips {
		return errors.New("too many skipped versions wait to be recorded")
	}
	for _, v := range versions {
		id, err := metadata.ParseVersionID(v.Version)
		if err != nil {
			return fmt.Errorf("record skipped version %q: %w", v.Version, err)
		}
		p.skipped = append(p.skipped, metadata.SkippedVersion{Key: key, Version: id, Reason: v.Reason})
	}
	return nil
}

// updates reports whether the stored row of a key is about to change.
func (p *progress) updates(key string) bool {
	return p.rows[key] != rowUpdate{} || (p.inFlight != nil && p.inFlight.rows[key] != rowUpdate{})
}

// settle reports whether the commit in flight has finished, and then forgets it.
func (p *progress) settle() bool {
	if p.inFlight == nil || p.inFlight.revision.Load() == 0 {
		return false
	}
	p.revision, p.inFlight = p.inFlight.revision.Load(), nil
	return true
}

// rows returns at least the number of retry rows after the next commit.
func (c *consumer) rows() uint64 {
	rows := c.state.Retries + c.progress.added
	if c.progress.inFlight != nil {
		rows += c.progress.inFlight.added
	}
	return rows
}

func (c *consumer) hasRoomForRow() bool { return c.rows() < metadata.MaxRetries }

// Checkpoint implements delivery.Consumer. Many rows need several commands. Only the last moves the
// cursor and the walk.
func (c *consumer) Checkpoint(q *delivery.Queue) func(context.Context) error {
	p := &c.progress
	p.settle()
	commands := p.rowCommands()
	last := &commands[len(commands)-1]
	last.Cursor = q.Cursor()
	c.walk.checkpoint(last)
	identify := identifyCommand(c.state, c.seen)
	replaced := identify != nil && c.state.Replaced(identify.Replication.Destination)
	c.seen = ""
	if identify == nil && last.Cursor == p.cursor && last.WalkID == 0 && len(p.rows)+len(p.skipped) == 0 {
		return nil
	}
	revision, point := p.revision, &checkpoint{rows: p.rows, added: p.added}
	*p = progress{revision: revision, cursor: last.Cursor, rows: map[string]rowUpdate{}, inFlight: point}
	return func(ctx context.Context) error {
		if identify != nil { // first, so that no wait ends on a cursor that proves nothing
			identify.Replication.Progress.Revision = revision
			res, err := c.sub.Commit(ctx, identify)
			if err != nil || replaced {
				return cmp.Or(err, delivery.ErrRestart)
			}
			revision = res.Seq
		}
		for _, command := range commands {
			command.Revision = revision
			res, err := c.sub.Commit(ctx, &metadata.Command{Op: metadata.OpReplicationProgress,
				Replication: &metadata.ReplicationCommand{Progress: command}})
			if err != nil {
				return err
			}
			revision = res.Seq
		}
		point.revision.Store(revision)
		return nil
	}
}

// rowCommands returns at least one command. Skipped versions come first, because the removal of a
// retry row would otherwise show them as copied.
func (p *progress) rowCommands() (commands []metadata.ReplicationProgress) {
	for skipped := range slices.Chunk(p.skipped, metadata.MaxProgressRows) {
		commands = append(commands, metadata.ReplicationProgress{Skipped: skipped})
	}
	var next metadata.ReplicationProgress
	for key, u := range p.rows {
		if len(next.Resolved)+len(next.Retries)+2 > metadata.MaxProgressRows {
			commands, next = append(commands, next), metadata.ReplicationProgress{}
		}
		if u.remove {
			next.Resolved = append(next.Resolved, key)
		}
		if u.row != nil {
			next.Retries = append(next.Retries, *u.row)
		}
	}
	return append(commands, next)
}
