package replicator

import (
	"context"
	"slices"
	"strings"

	"objstore/bucket/lifecycle"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

// A key whose last version was deleted by its ID has no row that a walk could find, yet the destination
// may serve it. So a walk ends with a sweep, which lists the destination and adds the keys that the
// source lacks. Its position is stored as the walk's, after a prefix that sorts above every key.
const (
	aboveKeys = "\xff"
	sweepLane = "" // no object has this key
)

// sweeps reports whether a walk needs a sweep. One for a gap does only if a key was emptied since.
func (c *consumer) sweeps() bool { return c.state.Emptied >= c.walk.First }

// sweepJob lists one page of the destination. It is its own delivery.Attempt.
type sweepJob struct {
	c     *consumer
	rule  metadata.ReplicationRule
	after string // a key, or a prefix and aboveKeys

	page *walkPage
	seen string
	err  error
}

// prefix returns the first prefix with markers that the sweep has not finished.
func (j *sweepJob) prefix() (first string, ok bool) {
	for _, f := range j.rule.Filters {
		if f.DeleteMarkers && f.Prefix+aboveKeys > j.after && (!ok || f.Prefix < first) {
			first, ok = f.Prefix, true
		}
	}
	return first, ok
}

// Run implements delivery.Attempt.
func (j *sweepJob) Run(ctx context.Context) {
	if j.seen, j.err = j.c.copier.Identity(ctx); j.err == nil {
		j.page, j.err = j.list(ctx)
	}
}

func (j *sweepJob) list(ctx context.Context) (*walkPage, error) {
	prefix, ok := j.prefix()
	if !ok {
		return &walkPage{}, nil
	}
	after := ""
	if strings.HasPrefix(j.after, prefix) {
		after = strings.ToValidUTF8(j.after, "") // a stored position may be cut short
	}
	keys, more, err := j.c.copier.Served(ctx, prefix, after)
	if err != nil {
		return nil, err
	}
	slices.Sort(keys)
	page := &walkPage{last: aboveKeys + prefix + aboveKeys, more: true, base: aboveKeys}
	if more {
		page.last = aboveKeys + keys[len(keys)-1]
	}
	for _, key := range slices.Compact(keys) {
		if filter, _ := j.rule.Match(key); !filter.DeleteMarkers {
			continue
		}
		switch v, err := j.c.latest(key); {
		case oerr.Is(err, oerr.InvalidArgument): // the source cannot have had it
		case err != nil:
			return nil, err
		case v == nil:
			page.keys = append(page.keys, key)
		}
	}
	return page, nil
}

// Finish implements delivery.Attempt.
func (j *sweepJob) Finish() delivery.Outcome {
	j.c.noteIdentity(j.seen, j.err)
	if j.err != nil {
		return delivery.Outcome{Err: j.c.dest.Explain(j.err), Unavailable: true}
	}
	w := j.c.walk
	w.page, w.next = j.page, 0
	w.listing = false
	return delivery.Outcome{Done: true}
}

// expires reports whether a lifecycle rule, even a disabled one, may have removed a whole key.
func (c *consumer) expires(key string) (bool, error) {
	a, err := c.sub.Ask(&metadata.Query{Op: metadata.QueryBucket})
	if err != nil || len(a.Buckets[0].Settings.Lifecycle) == 0 {
		return false, err
	}
	config, err := lifecycle.Decode(a.Buckets[0].Settings.Lifecycle)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(config.Rules, func(r lifecycle.Rule) bool {
		return (r.Days != nil || r.Date != nil) && (r.Prefix == nil || strings.HasPrefix(key, *r.Prefix))
	}), nil
}
