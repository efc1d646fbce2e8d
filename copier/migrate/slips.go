package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/copier"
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

// namesakes returns the buckets here that have the name of a bucket at the source, and other
// objects. An imported policy that was written for the source's bucket would apply to them.
func (m *migration) namesakes(ctx context.Context) (names []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(m.createdThere)) {
		if _, exists := m.createdHere[name]; !exists || m.merges(name) {
			continue
		}
		here := copier.Bucket{Store: m.destination, Bucket: name}
		tags, err := here.Tags(ctx, here.Self())
		if err == nil && m.hasFilled(tags, m.createdThere[name]) {
			continue
		}
		if err == nil {
			_, _, err = here.Load(ctx)
		}
		first := here.First(ctx)
		if err = errors.Join(err, first.Err); err != nil && !copier.Denied(err) {
			return nil, fmt.Errorf("examine bucket %s: %w", name, err)
		}
		if err != nil || first.Key != "" {
			names = append(names, name)
		}
	}
	return names, nil
}

// hasFilled reports whether a bucket's tags show that its first objects came from this source.
func (m *migration) hasFilled(tags map[string]string, created time.Time) bool {
	for name, r := range recordsIn(tags) {
		same := m.AcceptSource || r[addressField] == copier.Digest(m.source.URL.Host) ||
			(r[createdField] != "" && r[createdField] == creationDigest(created))
		if same && (name == recordTag || r[firstField] != "") {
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
