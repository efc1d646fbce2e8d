package delivery

import (
	"cmp"
	"context"
	"slices"
	"time"

	"objstore/internal/oerr"
	"objstore/metadata"
)

// maxDeleted limits the notification subscribers of a group's deleted buckets.
const maxDeleted = 512

// deletedSubscriber is a notification subscriber that has outlived its bucket.
type deletedSubscriber struct {
	*metadata.Subscriber
	log   *metadata.LogState
	newer int // how many later ones have the same author
}

// evictDeleted enforces maxDeleted, as far as it gets in part of a trimInterval.
//
// A deleted bucket counts against no quota, but its feeds stay for a day if their target is down.
// A job that keeps creating and deleting buckets would then use up the leader's memory.
//
// Invariant: only an author with the most such subscribers loses one, and it is that author's oldest.
func (g *group) evictDeleted(ctx context.Context) error {
	began := time.Now()
	for _, s := range g.excessDeleted() {
		if time.Since(began) > trimInterval/4 {
			break // the commands have woken the group for another round
		}
		// A subscriber of a deleted bucket ends when it has neither a backlog nor a gap.
		for _, cmd := range []*metadata.Command{
			{Op: metadata.OpAdvanceCursor, Log: metadata.LogCommand{Advance: metadata.CursorAdvance{Name: s.Name, ID: s.ID, Position: s.log.End}}},
			{Op: metadata.OpAcknowledgeGaps, Log: metadata.LogCommand{Seen: metadata.SeenGaps{Name: s.Name, ID: s.ID, Missed: s.Missed}}},
		} {
			_, err := g.command(ctx, s.log.Span, cmd)
			if err != nil && !oerr.Is(err, oerr.NoSuchBucket) && !oerr.Is(err, oerr.PreconditionFailed) {
				return err
			}
		}
		g.scanner.cfg.Log.Warn("dropped the last events of a deleted bucket, because too many deleted buckets wait for their targets",
			"bucket", s.log.BucketName, "target", s.Target, "missed", s.Missed+s.log.End-s.Cursor)
	}
	return nil
}

// excessDeleted returns the subscribers beyond maxDeleted, in the order of their eviction.
func (g *group) excessDeleted() (all []deletedSubscriber) {
	for _, log := range g.logs {
		for i := range log.Subscribers {
			if s := &log.Subscribers[i]; log.Deleted != 0 && s.Kind == metadata.SubscriberNotification {
				all = append(all, deletedSubscriber{Subscriber: s, log: log})
			}
		}
	}
	if len(all) <= maxDeleted {
		return nil
	}
	slices.SortFunc(all, func(a, b deletedSubscriber) int { return cmp.Compare(a.log.Deleted, b.log.Deleted) })
	counts := map[string]int{}
	for i, s := range slices.Backward(all) {
		all[i].newer = counts[s.Author]
		counts[s.Author]++
	}
	slices.SortStableFunc(all, func(a, b deletedSubscriber) int { return cmp.Compare(b.newer, a.newer) })
	return all[:len(all)-maxDeleted]
}
