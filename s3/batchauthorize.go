package s3

import (
	"cmp"
	"errors"
	"net/http"
	"slices"

	"objstore/iam"
	"objstore/metadata"
	"objstore/s3/apierr"
)

// errTagsDeferred ends a decision that needs an object's tags, if objectTags.deferred is set.
var errTagsDeferred = errors.New("the object's tags have not been looked up")

// authorize decides on every entry, and returns the indexes of those that may be opened. Decisions
// that depend on tags are repeated after one lookup for all of them.
func (b *batch) authorize() (allowed []int, err error) {
	var needTags []int
	for i := range b.items {
		if err := b.q.checkClient(); err != nil {
			return nil, err
		}
		e, item := &b.Entries[i], &b.items[i]
		if item.err = checkKey(e.Key); item.err != nil {
			continue
		}
		var badVersion error
		if e.VersionID != "" {
			item.version, badVersion = parseVersionID(e.VersionID)
		}
		item.tags = objectTags{deferred: true, known: badVersion != nil}
		if item.err = cmp.Or(b.authorizeEntry(i), badVersion); errors.Is(item.err, errTagsDeferred) {
			needTags = append(needTags, i)
		}
	}
	if err := b.authorizeByTags(needTags); err != nil {
		return nil, err
	}
	if err := b.authorizeByCurrent(); err != nil {
		return nil, err
	}
	allowed = make([]int, 0, len(b.items))
	for i := range b.items {
		if b.items[i].err == nil {
			allowed = append(allowed, i)
		}
	}
	return allowed, nil
}

func (b *batch) authorizeByTags(indexes []int) error {
	if len(indexes) == 0 {
		return nil
	}
	found, err := b.lookUp(indexes, false)
	if err != nil {
		return err
	}
	defer found.Close()
	for position, i := range indexes {
		if err := b.q.checkClient(); err != nil {
			return err
		}
		item, r := &b.items[i], found.Results[position]
		if r.Err == nil {
			item.tags.pairs = r.Version.Tags
		} else if !isAbsent(r.Err) {
			item.err = r.Err
			continue
		}
		item.tags.known = true
		item.err = b.authorizeEntry(i)
	}
	return nil
}

// authorizeEntry requires what a GET of entry i requires.
func (b *batch) authorizeEntry(i int) error {
	q, e := b.q, &b.Entries[i]
	p := permission{target: target{q.bucket, e.Key}, version: e.VersionID, own: true, tags: &b.items[i].tags}
	p = p.with(q.op.action)
	if err := q.require(p); err != nil {
		return err
	}
	return q.authorizeRDMA(p)
}

// authorizeOpened decides again if the decision depended on other tags than those of v.
func (b *batch) authorizeOpened(i int, v *metadata.Version) error {
	tags := &b.items[i].tags
	if !tags.used || slices.Equal(tags.pairs, v.Tags) {
		return nil
	}
	tags.pairs, tags.deferred = v.Tags, false
	return b.authorizeEntry(i)
}

// decideEntry asks the Authority until one decision is unknown, and then repeats that answer.
// Otherwise each entry would wait for an unreachable group 0 in turn.
func (b *batch) decideEntry(req *iam.Request) error {
	if b.undecided != nil {
		return b.undecided
	}
	err := b.q.h.deps.Authority.Authorize(b.q.ctx(), b.q.grant.Identity, req)
	if err != nil && apierr.From(err).Code.Status() == http.StatusServiceUnavailable {
		b.undecided = err
	}
	return err
}
