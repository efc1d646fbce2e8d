package exclude

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// Source is a folder whose paths are matched.
type Source struct {
	// Names are the ways to write the folder, each with a final slash: its paths, its key and its URL.
	Names []string

	// Bucket is set if the folder is a bucket of a whole store that is copied. A pattern with a slash
	// then means both KEY and BUCKET/KEY.
	Bucket string

	// IsBucket is set together with Bucket. A pattern that is a bucket's name means no folder.
	IsBucket func(name string) bool

	// List visits the paths that start with prefix, until visit returns false. For a folder that the
	// Matcher excludes, it may visit only the folder's path, with a final slash. Only the checks use it.
	List func(ctx context.Context, prefix string, visit func(path string) bool) error
}

// Matcher applies patterns to the paths below one source. It is safe for concurrent use.
type Matcher struct {
	source   Source
	readings []*reading

	// Whole is a pattern that may be meant for the source itself, as data/ is for the source data.
	// It applies only to what is below the source. Whole is nil if there is no such pattern.
	Whole *Pattern
}

// reading is one possible meaning of a pattern.
type reading struct {
	pattern *Pattern
	text    string // The pattern as it was typed, or as a clean path.
	above   string // The name of the source that text starts with, or "".
	regexp  *regexp.Regexp
	prefix  string // All the paths that match start with it.
	sets    bool   // Brackets are sets, and no ordinary characters.
	plain   bool   // Nothing suggests that the pattern is in another language.

	first     atomic.Pointer[string] // The first path that has matched.
	notFolder atomic.Bool            // The text is the path of a file, or a bucket's name.
}

// New returns the matcher for a source. Pass it to Check before anything is copied.
func New(patterns []*Pattern, source Source) *Matcher {
	m := &Matcher{source: source}
	names := append([]string{"", "/"}, source.Names...) // As in rsync, a leading slash is the source.
	if source.Bucket != "" {
		names = append(names, source.Bucket+"/")
	}
	for _, p := range patterns {
		typed := strings.ToValidUTF8(p.text, "?")
		for _, name := range names {
			m.add(p, typed, name) // A key need not be a clean path.
			m.add(p, clean(typed), clean(name))
		}
	}
	return m
}

// clean is path.Clean, but keeps a final slash, and returns "" for the current folder.
func clean(text string) string {
	cleaned := path.Clean(text)
	if strings.HasSuffix(text, "/") && cleaned != "/" {
		cleaned += "/"
	}
	if cleaned == "." || cleaned == "./" {
		return ""
	}
	return cleaned
}

// add reads text as a path that starts with above. A name may have brackets, so it tries both their meanings.
func (m *Matcher) add(p *Pattern, text, above string) {
	inBucket := m.source.Bucket != "" && above == m.source.Bucket+"/" && strings.Contains(text, "/")
	start := above[:strings.Index(above, "/")+1]
	known := slices.ContainsFunc(m.readings, func(r *reading) bool { return r.pattern == p && r.text == text && r.above == above })
	if text == "" || known || (!inBucket && !strings.HasPrefix(text, start)) {
		return
	}
	withSets := compile(text, true)
	expressions := []*regexp.Regexp{withSets}
	if withSets == nil || strings.Contains(plainSet.ReplaceAllString(text, ""), "[") {
		expressions = append(expressions, compile(text, false))
	}
	for _, expression := range expressions {
		if expression == nil {
			continue
		}
		literal := text[:strings.IndexAny(text+"*", wildcards(expression == withSets))]
		prefix, below := strings.CutPrefix(literal, above)
		if !below && !strings.HasPrefix(above, literal) {
			continue
		} else if !below {
			prefix = ""
		}
		r := &reading{pattern: p, text: text, above: above, regexp: expression, prefix: prefix, sets: expression == withSets}
		r.plain = r.sets && above != "/" && !foreign(strings.TrimPrefix(text, above))
		r.notFolder.Store(m.source.Bucket != "" && m.source.IsBucket(p.text))
		if above != "" && m.source.Bucket == "" && r.coversFolder("") {
			m.Whole = p
			continue
		}
		m.readings = append(m.readings, r)
	}
}

func wildcards(sets bool) string {
	if sets {
		return "*?["
	}
	return "*?"
}

// Match reports whether a file, or the marker of an empty folder, is excluded.
//
// A store can have both the object a and the folder a/. The pattern a then means only the object,
// which a listing gives first.
func (m *Matcher) Match(relative string) (excluded bool) {
	for _, r := range m.readings {
		if r.match(relative) {
			r.note(relative)
			excluded = true
		}
	}
	return excluded
}

// MatchFolder reports whether everything in a folder is excluded. Its path ends with a slash.
func (m *Matcher) MatchFolder(folder string) (excluded bool) {
	for _, r := range m.readings {
		if r.coversFolder(folder) {
			r.note(folder)
			excluded = true
		}
	}
	return excluded
}

func (r *reading) match(relative string) bool {
	if !strings.HasPrefix(relative, r.prefix) {
		return false
	}
	whole := r.above + relative
	switch {
	case strings.HasSuffix(r.text, "/") || r.above+r.prefix != r.text:
	case whole == r.text:
		r.notFolder.Store(true)
	case r.notFolder.Load():
		return false
	}
	return r.regexp.MatchString(whole)
}

func (r *reading) coversFolder(folder string) bool {
	whole := r.above + folder
	if !strings.HasSuffix(r.text, "*") && !strings.HasSuffix(r.text, "/") {
		whole = strings.TrimSuffix(whole, "/") // d? matches d/, but not d/a.
	}
	return r.regexp.MatchString(whole)
}

func (r *reading) note(relative string) {
	if r.first.Load() == nil {
		r.first.CompareAndSwap(nil, new(relative))
		r.pattern.used.Store(true)
	}
}
