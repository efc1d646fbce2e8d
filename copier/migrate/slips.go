package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/copier"
	"objstore/copier/iamimport"
)

// The checks in this file run before the first write. Each catches a command that is valid, but
// that would act on something its author did not mean.

var errSwapped = errors.New("the source holds an unfinished migration of the bucket here, so the two stores seem to be " +
	"swapped; if you do want to copy back, pass --accept-source")

// checkDirection refuses to let the copies replace their originals, which may be newer. After
// --finish, the clients use the copies, and copying back is a way to return.
func (b *bucketSync) checkDirection(ctx context.Context) error {
	created := creationDigest(b.createdHere[b.dst.Bucket])
	if created == "" || b.recordName != "" || b.AcceptSource || b.Source.Anonymous || (!b.whole() && !b.Overwrite) {
		return nil
	}
	tags, err := b.src.Tags(ctx, b.src.Self())
	if copier.Denied(err) || copier.Response(err).Code == "NoSuchBucket" {
		return nil // a key for objects alone; or identify reports it
	} else if err != nil {
		return err
	}
	finished := slices.ContainsFunc(slices.Collect(maps.Keys(tags)), func(name string) bool { return strings.HasPrefix(name, finishedTag) })
	for _, r := range recordsIn(tags) {
		if r[createdField] == created && !finished {
			return errSwapped
		}
	}
	return nil
}

// merges reports whether the run may take over a bucket here that has other objects. The source's
// lifecycle rules and policy then apply to those, so the command must name the bucket.
func (m *migration) merges(name string) bool {
	return m.whole() && m.Overwrite && slices.Contains(m.Buckets, name)
}

// unrelatedBuckets returns the buckets here that did not come from this source. An imported policy
// would apply to them by a wildcard, or because the source has a bucket of the same name. It asks
// the admin port, because the S3 port lists only the buckets that our key may use.
func (m *migration) unrelatedBuckets(ctx context.Context) (names []string, err error) {
	list, err := m.Admin.Buckets(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the buckets that imported users could reach: %w", err)
	}
	known := slices.Collect(maps.Keys(m.createdThere))
	for _, b := range list.Buckets {
		known = append(known, b.Name)
		if related, err := m.isRelated(ctx, b.Name); err != nil && !copier.Denied(err) {
			return nil, fmt.Errorf("examine bucket %s: %w", b.Name, err)
		} else if !related {
			names = append(names, b.Name)
		}
	}
	return names, iamimport.CheckAccepted(m.AcceptBuckets, known)
}

// isRelated reports whether a bucket here was filled from this source, or is waiting for that.
func (m *migration) isRelated(ctx context.Context, name string) (bool, error) {
	here := copier.Bucket{Store: m.destination, Bucket: name}
	tags, err := here.Tags(ctx, here.Self())
	if err != nil {
		return false, err
	}
	_, atSource := m.createdThere[name]
	atSource = atSource || slices.Contains(m.Buckets, name)
	if m.hasFilled(tags, atSource) {
		return true, nil
	}
	if !atSource || m.excludesBucket(name) { // Even if it is empty, its owner may fill it later.
		return false, nil
	}
	_, _, err = here.Load(ctx)
	first := here.First(ctx)
	err = errors.Join(err, first.Err)
	return err == nil && first.Key == "", err
}

// hasFilled reports whether a bucket's tags show that its first objects came from this source.
// --accept-source vouches only for a bucket that the source has, because the others may be another source's.
func (m *migration) hasFilled(tags map[string]string, atSource bool) bool {
	for name, r := range recordsIn(tags) {
		same := (m.AcceptSource && atSource) || r[addressField] == copier.Digest(m.source.URL.Host)
		for _, created := range m.createdThere { // --to may have given the copy another name.
			same = same || (r[createdField] != "" && r[createdField] == creationDigest(created))
		}
		if same && ((name == recordTag && tags[mergedTag] == "") || r[firstField] != "") {
			return true
		}
	}
	return false
}

// checkAdmin refuses the admin port of another cluster that accepts the same key: that cluster would
// get the users and quotas. The two ports must have a bucket in common, unless neither has any. The
// admin port is asked before and after, because a parallel run may be creating the first bucket.
func (m *migration) checkAdmin(ctx context.Context) error {
	if m.Admin == nil {
		return nil
	}
	before, errBefore := m.Admin.Buckets(ctx)
	here, err := m.destination.Client.ListBuckets(ctx)
	after, errAfter := m.Admin.Buckets(ctx)
	if errors.Join(errBefore, err, errAfter) != nil || len(before.Buckets)+len(here) == 0 {
		return nil //nolint:nilerr // a run without users and quotas needs no admin port; the others report the error
	}
	created := map[string]int64{}
	for _, b := range here {
		created[b.Name] = b.CreationDate.UnixMilli()
	}
	if slices.ContainsFunc(after.Buckets, func(b admin.Bucket) bool { return created[b.Name] == b.Created.UnixMilli() }) {
		return nil
	}
	return fmt.Errorf("nothing was changed: the admin port and %s list different buckets, so they seem to belong to "+
		"two clusters; check --admin-endpoint, and use a key that may list all buckets", m.Destination.URL)
}
