package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"objstore/copier"
	"objstore/metadata"
)

// The tags that a migration adds to a bucket all start with recordTag.
const (
	recordTag   = "objstore-migrate"       // the record of the source whose settings the bucket follows
	guestTag    = recordTag + "-"          // and an ID: the record of a source that only adds objects
	finishedTag = recordTag + ".finished-" // and a digest of an ID and a prefix; its value is the prefix's length
	mergedTag   = recordTag + ".merged"    // set if the bucket had other objects when a source took it over
)

// The fields of a record, besides the digests of settings. A tag's value has at most 256 characters.
const (
	idField         = "id"      // names the source in stamps; release 0.3 wrote none in either place
	addressField    = "from"    // digest of the source's address
	createdField    = "created" // digest of the source bucket's creation time, if known
	pathField       = "path"    // digest of the source's bucket and folder, if they are renamed here
	firstField      = "first"   // set if the bucket was empty when this guest arrived
	versioningField = "ver"     // initial of the versioning state that was last copied; during a change, of the old and the new one
	suspendField    = "suspend" // set while versioning is enabled only for the copy
)

// record is what a bucket remembers of one source: its identity, and a digest of each setting as
// it was last written. A setting that still has that digest follows the source; any other was made here.
type record map[string]string

func parseRecord(text string) record {
	r := record{}
	for field := range strings.FieldsSeq(text) {
		if name, value, _ := strings.Cut(field, "="); value != "" {
			r[name] = value
		}
	}
	return r
}

func (r record) String() string {
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if r[name] != "" {
			fields = append(fields, name+"="+r[name])
		}
	}
	return strings.Join(fields, " ")
}

// recordsIn returns the records among a bucket's tags, by the name of their tag.
func recordsIn(tags map[string]string) map[string]record {
	records := map[string]record{}
	for name, value := range tags {
		if name == recordTag || strings.HasPrefix(name, guestTag) {
			records[name] = parseRecord(value)
		}
	}
	return records
}

// userTags returns a bucket's tags without those of migrations.
func userTags(tags map[string]string) map[string]string {
	tags = maps.Clone(tags)
	maps.DeleteFunc(tags, func(name, _ string) bool {
		return name == recordTag || name == mergedTag || strings.HasPrefix(name, guestTag) || strings.HasPrefix(name, finishedTag)
	})
	return tags
}

// renew replaces a field's digest if it is that of the same setting in an older form.
func (r record) renew(name string, digest func(copier.Form) string) {
	if copier.Matches(r[name], digest) {
		r[name] = digest(copier.Written)
	}
}

func tagsDigest(f copier.Form, tags map[string]string) string {
	if len(tags) == 0 {
		return ""
	}
	return f.Digest(f.Quote(tags))
}

func (b *bucketSync) tagsHere(ctx context.Context) (map[string]string, error) {
	if b.dst.Absent {
		return map[string]string{}, nil
	}
	return b.dst.Tags(ctx, b.dst.Self())
}

// updateTags stores the record together with a change to the bucket's other tags.
func (b *bucketSync) updateTags(ctx context.Context, change func(tags map[string]string)) error {
	tags, err := b.tagsHere(ctx)
	if err != nil {
		return err
	}
	before := maps.Clone(tags)
	change(tags)
	delete(tags, guestTag+b.record[idField]) // it may have moved to recordTag
	tags[b.recordName] = b.record.String()
	if b.merged {
		tags[mergedTag] = "1"
	}
	if len(tags) > metadata.MaxBucketTags {
		return fmt.Errorf("bucket %s has no room for another tag; remove one, or use another bucket", b.dst.Bucket)
	}
	if b.DryRun || maps.Equal(tags, before) {
		return nil
	}
	return b.dst.SetTags(ctx, b.dst.Self(), tags)
}

func (b *bucketSync) saveRecord(ctx context.Context) error {
	return b.updateTags(ctx, func(map[string]string) {})
}

// syncTags makes the bucket's tags follow the source's.
func (b *bucketSync) syncTags(ctx context.Context, want map[string]string) error {
	return b.updateTags(ctx, func(tags map[string]string) {
		have := userTags(tags)
		b.record.renew("tagging", func(f copier.Form) string { return tagsDigest(f, have) })
		if !b.follows("tagging", tagsDigest(copier.Written, have), tagsDigest(copier.Written, want)) {
			return
		}
		if !maps.Equal(have, want) {
			b.log.add(Counts{Settings: 1})
		}
		for name := range have {
			delete(tags, name)
		}
		maps.Copy(tags, want)
		b.record["tagging"] = tagsDigest(copier.Written, want)
	})
}

func (b *bucketSync) sourceTags(ctx context.Context) (map[string]string, error) {
	const room = metadata.MaxBucketTags - 2 // for the record and the mark of --finish
	tags, err := b.src.Tags(ctx, b.src.Self())
	tags = userTags(tags)
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		if strings.HasPrefix(key, "aws:") || len(tags) > room {
			b.note(Skipped, fmt.Sprintf("the bucket tag %q is reserved, or one too many", key))
			delete(tags, key)
		}
	}
	return tags, err
}

func (b *bucketSync) finishedName(f copier.Form, prefix string) string {
	return finishedTag + f.Digest(b.record[idField], prefix)
}

// finish marks the run's prefix as finished. A tag could not hold every prefix, so it holds the length.
func (b *bucketSync) finish(ctx context.Context) error {
	return b.updateTags(ctx, func(tags map[string]string) {
		tags[b.finishedName(copier.Written, b.Prefix)] = strconv.Itoa(len(b.Prefix))
	})
}

// readFinished collects the marks of finish from the bucket's tags.
func (b *bucketSync) readFinished(tags map[string]string) {
	b.finishedLengths = map[string]int{}
	for name, value := range tags {
		if n, err := strconv.ParseUint(value, 10, 16); err == nil && strings.HasPrefix(name, finishedTag) {
			b.finishedLengths[name] = int(n)
		}
	}
}

// finished reports whether a key or prefix is within a prefix that was finished for this source.
func (b *bucketSync) finished(key string) bool {
	for name, n := range b.finishedLengths {
		if !b.IgnoreFinish && n <= len(key) && copier.Matches(name, func(f copier.Form) string { return b.finishedName(f, key[:n]) }) {
			return true
		}
	}
	return false
}
