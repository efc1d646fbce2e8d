package migrate

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"

	"objstore/copier"
)

// A run can be limited to a prefix, to the keys that no pattern excludes, and to current versions.
// Whatever is outside this selection is neither read nor changed in either store: both listings
// start at the prefix, and every key passes selects before a worker gets it.

// Exclusion is a pattern of keys to leave out.
type Exclusion struct {
	text    string
	pattern *regexp.Regexp
	used    atomic.Bool
}

// ParseExclusion reads a pattern in which * is any text, slashes included, and ? is one character.
// A final slash stands for a whole folder.
func ParseExclusion(text string) (*Exclusion, error) {
	if text == "" {
		return nil, fmt.Errorf("the pattern is empty; give a key, or a pattern such as %q", "*.tmp")
	}
	expr := strings.NewReplacer(`\*`, ".*", `\?`, ".", `\\`, `\\`).Replace(regexp.QuoteMeta(text))
	if strings.HasSuffix(text, "/") {
		expr += ".*"
	}
	pattern, err := regexp.Compile("(?s)^" + expr + "$")
	if err != nil {
		return nil, fmt.Errorf("the pattern %.200q is too long, or not UTF-8", text)
	}
	return &Exclusion{text: text, pattern: pattern}, nil
}

// excludesBucket reports whether a pattern names a whole bucket.
func (m *migration) excludesBucket(name string) (excluded bool) {
	for _, e := range m.Exclude {
		if e.text == name || e.text == name+"/" || e.text == name+"/*" {
			e.used.Store(true)
			excluded = true
		}
	}
	return excluded
}

// excludes tries a key in each form that people write: as the report prints it, as it is stored, and
// relative to the selected folder. The first form needs a slash in the pattern, or test* would
// exclude every key of a bucket named testdata.
func (b *bucketSync) excludes(key string) (excluded bool) {
	for _, e := range b.Exclude {
		if e.pattern.MatchString(key) || e.pattern.MatchString(strings.TrimPrefix(key, b.Folder)) ||
			(strings.Contains(e.text, "/") && e.pattern.MatchString(b.name+"/"+key)) {
			e.used.Store(true)
			excluded = true
		}
	}
	return excluded
}

// leaveOut reports something that is outside the selection.
func (m *migration) leaveOut(subject, text string) {
	m.partial.Store(true)
	m.log.note(Changed, subject, text)
}

func (m *migration) noteUnusedExclusions() {
	for _, e := range m.Exclude {
		if !e.used.Load() {
			m.log.note(Changed, e.text, "this pattern of --exclude matches no key")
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
