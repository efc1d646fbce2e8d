package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"objstore/internal/base/parallel"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// firstEpoch is the map epoch of a cluster in which no drive was replaced: nothing can be placed on an older map.
const firstEpoch = 1

// These bound the work of one pass. Each group has its own budget, so that none waits for another. The epoch rises
// often and every move waits for it, so the spans of a group are raised concurrently, and share one log sync.
const (
	maxRaisedGroups = 64
	maxRaisedSpans  = 256 // of each group
	parallelRaises  = 16  // groups, and spans of each
)

// spanID names a span of a bucket.
type spanID struct {
	bucket ident.ID
	start  string
}

// minEpochs raises the minimum map epoch of every span to that of the map. What a replaced drive or the source of a move
// acknowledged under an older map must not be committed, nor recorded as landed. Refills and moves wait for this.
func (c *Controller) minEpochs(ctx context.Context, v *View) {
	if v.Epoch <= firstEpoch {
		return
	}
	behind := map[ident.Group][]spanID{}
	for _, b := range v.ByID {
		if b.State == BucketCreating { // its span may not be there yet, and nobody uses it before it is active
			continue
		}
		for _, sp := range b.Spans {
			if id := (spanID{b.ID, sp.Start}); c.raised[id] < v.Epoch {
				behind[sp.Group] = append(behind[sp.Group], id)
			}
		}
	}
	maps.DeleteFunc(c.raised, func(id spanID, _ uint64) bool { return v.ByID[id.bucket] == nil })
	groups := sortedKeys(behind)
	at, found := slices.BinarySearch(groups, c.lastRaise)
	if found {
		at++ // a group that does not answer has had its turn
	}
	groups = slices.Concat(groups[at:], groups[:at])[:min(len(groups), maxRaisedGroups)]
	results := make([]raiseResult, len(groups))
	parallel.For(len(groups), parallelRaises, func(i int) { results[i] = c.raiseGroup(ctx, v, groups[i]) })
	for i, g := range groups {
		c.lastRaise, c.activity.busyAt = g, c.cfg.Now()
		r := results[i]
		if r.err != nil || r.tried > 0 {
			c.report("epoch", r.err, "group %d: minimum map epoch of %d spans to %d", g, r.tried, v.Epoch)
		}
		if r.err == nil && !r.more {
			for _, id := range behind[g] {
				c.raised[id] = v.Epoch
			}
		}
	}
}

type raiseResult struct {
	tried int
	more  bool // spans are left for the next pass
	err   error
}

// raiseGroup raises the spans of a group that are furthest behind, so that an epoch that keeps rising starves none. A
// bucket whose span the group does not have, or has sealed, takes no commits. It may run concurrently.
func (c *Controller) raiseGroup(ctx context.Context, v *View, g ident.Group) raiseResult {
	ctx, cancel := context.WithTimeout(ctx, controllerStep)
	defer cancel()
	all, err := c.cfg.Lister.Spans(ctx, g)
	if err != nil {
		return raiseResult{err: err}
	}
	spans := slices.DeleteFunc(slices.Clone(all), func(sp metadata.Span) bool { return sp.Sealed || sp.MinEpoch >= v.Epoch || v.ByID[sp.Bucket] == nil })
	slices.SortStableFunc(spans, func(a, b metadata.Span) int { return cmp.Compare(a.MinEpoch, b.MinEpoch) })
	errs := make([]error, min(len(spans), maxRaisedSpans))
	parallel.For(len(errs), parallelRaises, func(i int) {
		if errs[i] = ctx.Err(); errs[i] != nil {
			return
		}
		sp := &spans[i]
		cmd := spanCommand(c.cfg.BucketDeps, metadata.OpSetMinEpoch, v.ByID[sp.Bucket], SpanRef{Start: sp.Start, End: sp.End, Generation: sp.Generation, Group: g})
		cmd.MinEpoch = v.Epoch
		if err := span(ctx, c.cfg.BucketDeps, g, cmd); !oerr.Is(err, oerr.NoSuchBucket) {
			errs[i] = err
		}
	})
	return raiseResult{tried: len(errs), more: len(errs) < len(spans), err: cmp.Or(errs...)}
}
