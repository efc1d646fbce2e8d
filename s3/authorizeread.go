package s3

import (
	"cmp"
	"errors"
	"strings"

	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// errCurrentDeferred ends a decision that needs a key's current version, if objectTags.deferred is set.
var errCurrentDeferred = errors.New("the key's current version has not been looked up")

// reconsiderRead decides on a read that no statement allows. Two such reads ask for nothing
// that the caller cannot get in another way:
//
//   - One that names the current version by its ID, as mc does, is allowed if the plain action is.
//   - A GET or HEAD of a missing key is NoSuchKey for a caller who could list that key.
//
// A Deny of the read still holds. The key is looked up only for a caller who has the other right.
func (q *request) reconsiderRead(p permission, denial error) error {
	var instead permission
	var wanted metadata.VersionID // what the current version must be; zero is none
	switch rest, versioned := strings.CutPrefix(p.action, "s3:GetObjectVersion"); {
	case versioned:
		var err error
		if wanted, err = parseVersionID(p.version); err != nil || wanted.IsZero() {
			return denial
		}
		instead = p
		instead.action, instead.version = "s3:GetObject"+rest, ""
	case p.action == "s3:GetObject" && q.op.action == p.action:
		instead = permission{action: "s3:ListBucket", bucket: p.bucket, prefix: p.key}
	default:
		return denial
	}
	if allowed, err := q.may(instead); !allowed {
		return cmp.Or(err, denial)
	}
	switch err := q.lookUpCurrent(p); {
	case err != nil:
		return err
	case *p.tags.current != wanted:
		return denial
	case wanted.IsZero():
		p.tags.known = true // there are none
	}
	p.implied = true
	if err := q.decide(&p); err != nil || !wanted.IsZero() {
		return err
	}
	return apierr.New(apierr.NoSuchKey)
}

// lookUpCurrent sets p.tags.current.
func (q *request) lookUpCurrent(p permission) error {
	switch {
	case p.tags.current != nil:
		return nil
	case p.tags.deferred:
		return errCurrentDeferred
	}
	obj, err := q.openVersion(p.bucket, p.key, metadata.VersionID{}, false, metadata.PartSelection{By: metadata.SelectNone})
	if err != nil {
		return p.tags.setCurrent(nil, err)
	}
	defer obj.Close()
	return p.tags.setCurrent(&obj.Version, nil)
}

// setCurrent takes the result of a lookup. It returns any error but that of a missing key.
func (t *objectTags) setCurrent(v *metadata.Version, err error) error {
	switch {
	case err == nil:
		t.current = new(v.VersionID())
	case apierr.From(err).Code == apierr.NoSuchKey:
		t.current = new(metadata.VersionID)
	default:
		return err
	}
	return nil
}

// authorizeByCurrent repeats the decisions that ended with errCurrentDeferred, after one lookup for
// all of them.
func (b *batch) authorizeByCurrent() error {
	var indexes []int
	var entries []object.BatchEntry
	for i := range b.items {
		if errors.Is(b.items[i].err, errCurrentDeferred) {
			indexes = append(indexes, i)
			entries = append(entries, object.BatchEntry{Key: b.Entries[i].Key, Length: -1})
		}
	}
	if len(indexes) == 0 {
		return nil
	}
	found, err := b.q.h.deps.Engine.OpenBatch(b.q.ctx(), b.q.bucket, entries, false)
	if err != nil {
		return err
	}
	defer found.Close()
	for position, i := range indexes {
		item, r := &b.items[i], found.Results[position]
		if r.Err == nil && !item.tags.known { // only this version can be allowed, and RDMA may depend on its tags
			item.tags.known, item.tags.pairs = true, r.Version.Tags
		}
		item.tags.deferred = false
		if item.err = item.tags.setCurrent(r.Version, r.Err); item.err == nil {
			item.err = b.authorizeEntry(i)
		}
	}
	return nil
}
