package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/copier"
	"objstore/copier/exclude"
	"objstore/metadata"
)

// A run can be limited to a prefix, to the keys that no pattern excludes, and to current versions.
// Whatever is outside this selection is neither read nor changed in either store: both listings
// start at the prefix, and every key passes selects before a worker gets it.

// newMatcher applies the patterns to the keys below the selected folder.
func (b *bucketSync) newMatcher() *exclude.Matcher {
	path := b.name + "/" + b.Folder
	here := "s3://" + b.dst.Bucket + "/" + b.dst.Stored(b.Folder)
	source := exclude.Source{Names: []string{"s3://" + path, b.Address + "/" + path, path, b.Folder, here}, List: b.listKeys}
	if !b.FromBucket {
		source.Bucket = b.name
		source.IsBucket = func(name string) bool {
			_, listed := b.createdThere[name]
			return listed || slices.Contains(b.Buckets, name)
		}
	}
	return exclude.New(b.Exclude, source)
}

// listKeys visits the selected keys of the source that start with prefix below the folder.
func (b *bucketSync) listKeys(ctx context.Context, prefix string, visit func(string) bool) error {
	listed := b.newBucketSync(b.name, time.Time{})
	if prefix = b.Folder + prefix; strings.HasPrefix(prefix, b.Prefix) && len(prefix) <= metadata.MaxKeyLen {
		listed.src.Prefix = prefix
	} else if !strings.HasPrefix(b.Prefix, prefix) {
		return nil
	}
	_, _ = listed.loadSource(ctx) // Without it, only current keys are listed. The copy reports the error.
	for h, err := range listed.src.Histories(ctx) {
		if err != nil {
			return fmt.Errorf("list %s to check --exclude: %w", b.name, err)
		}
		if !visit(strings.TrimPrefix(h.Key, b.Folder)) {
			break
		}
	}
	return nil
}

// checkExclusions refuses a run with a pattern whose meaning is not clear.
func (m *migration) checkExclusions(ctx context.Context, buckets []*bucketSync) error {
	var matchers []*exclude.Matcher
	for _, b := range buckets {
		if p := b.excluded.Whole; p != nil && m.FromBucket {
			return fmt.Errorf("%w: --exclude %q names all of the source; start the path of a folder within it with %q",
				exclude.ErrUnclear, p, "s3://"+b.name+"/"+b.Folder)
		}
		matchers = append(matchers, b.excluded)
	}
	return exclude.Check(ctx, m.Exclude, matchers...)
}

// excludesBucket reports whether a pattern names a whole bucket.
func (m *migration) excludesBucket(name string) (excluded bool) {
	for _, p := range m.Exclude {
		excluded = p.MatchBucket(name) || excluded
	}
	return excluded
}

func (b *bucketSync) excludes(key string) bool {
	return b.excluded.Match(strings.TrimPrefix(key, b.Folder))
}

// leaveOut reports something that is outside the selection.
func (m *migration) leaveOut(subject, text string) {
	m.partial.Store(true)
	m.log.note(Changed, subject, text)
}

func (m *migration) noteUnusedExclusions() {
	for _, p := range m.Exclude {
		if !p.Used() {
			m.log.note(Changed, p.String(), "this pattern of --exclude matches no key")
		}
	}
}

func (b *bucketSync) selects(key string) bool {
	return strings.HasPrefix(key, b.Prefix) && !b.excludes(key) && !b.finished(key)
}

// selected returns the part of a key's history at the source that is copied. A current version
// has no ID then, as in a source whose versions cannot be listed.
func (b *bucketSync) selected(versions []copier.Version) []copier.Version {
	if !b.currentOnly || versions == nil {
		return versions
	}
	current := versions[len(versions)-1]
	if current.Marker {
		return nil
	}
	current.ID = ""
	return []copier.Version{current}
}

func (b *bucketSync) emptyPrefixError() error {
	return fmt.Errorf("the source lists no key that starts with %q; a path names a folder, and --prefix any start of a key", b.Prefix)
}

// searches reports whether the run looks for the keys that MinIO does not list.
func (b *bucketSync) searches() bool { return b.minio && !b.ListedOnly && !b.Source.Anonymous }

// loadSource reads the bucket's configuration, and finds out how it can be listed.
func (b *bucketSync) loadSource(ctx context.Context) (versioning copier.Element, err error) {
	versioning, _, err = b.src.Load(ctx)
	unknown := err != nil && !b.src.Versioned
	if copier.Denied(err) && b.src.Limited {
		b.src.LocksUnknown, err = true, nil
	}
	if err == nil && b.src.Limited && b.src.Versioned && copier.Denied(b.src.First(ctx).Err) {
		b.src.Versioned, unknown = false, true
	}
	if copier.Denied(err) {
		err = fmt.Errorf("%w; use the source's root key, or copy only the objects with --current and --to", err)
	}
	b.currentOnly = unknown || (b.Current && b.src.Versioned)
	return versioning, err
}

// objectAbovePrefix returns the key of an object such as a for the prefix a/b/, or "". In MinIO it
// may hide the whole selection.
func (b *bucketSync) objectAbovePrefix(ctx context.Context) (string, error) {
	for i, c := range b.Prefix {
		if c == '/' && i > 0 {
			if versions, err := b.src.Lookup(ctx, b.Prefix[:i]); err != nil || versions != nil {
				return b.Prefix[:i], err
			}
		}
	}
	return "", nil
}
