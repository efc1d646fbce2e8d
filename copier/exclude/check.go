package exclude

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// ErrUnclear means that a pattern may not leave out what the user meant.
var ErrUnclear = errors.New("nothing was copied")

// foreignSyntax matches what is rare in a name, but common in a list, a regular expression, text for
// a shell, and a path outside the source.
var foreignSyntax = regexp.MustCompile(`[,;|\\"“”\pC]|:\*|\A(?:[\s'‘!^/]|~/|\w+:/)|[\s'$]\z|\s[*.]|\$[{(A-Za-z]|(?:\A|/)\.\.(?:/|\z)|\A\./?\z|\{\d+\.\.`)

func foreign(text string) bool {
	return foreignSyntax.MatchString(plainSet.ReplaceAllString(text, "_"))
}

// Check refuses a pattern whose readings select different paths. It also refuses one that seems to
// be in another language, unless it matches a path of some source. It lists only what it needs.
func Check(ctx context.Context, patterns []*Pattern, matchers ...*Matcher) error {
	for _, p := range patterns {
		plain := false
		for _, m := range matchers {
			readings := m.readingsOf(p)
			isPlain := slices.ContainsFunc(readings, func(r *reading) bool { return r.plain })
			if err := m.checkReadings(ctx, readings, !isPlain && !p.Used()); err != nil {
				return err
			}
			plain = plain || isPlain
		}
		if !plain && !p.Used() && len(matchers) > 0 {
			return fmt.Errorf("%w: --exclude %q matches nothing, and seems to be no pattern for a path below the source; "+
				"repeat the flag for each pattern, use only *, ?, [a-z] and [!a-z], and put other special characters in brackets, "+
				"as in [,]", ErrUnclear, p.text)
		}
	}
	return nil
}

func (m *Matcher) readingsOf(p *Pattern) []*reading {
	return slices.DeleteFunc(slices.Clone(m.readings), func(r *reading) bool { return r.pattern != p })
}

// find returns the first path with a prefix that passes a test, or nil.
func (m *Matcher) find(ctx context.Context, prefix string, test func(path string) bool) (found *string, err error) {
	err = m.source.List(ctx, prefix, func(path string) bool {
		if strings.HasPrefix(path, prefix) && test(path) {
			found = &path
		}
		return found == nil
	})
	return found, err
}

// rivals reports whether two readings of a pattern may differ, so that at most one of them is meant.
func (m *Matcher) rivals(a, b *reading) bool {
	same := a.sets == b.sets && strings.TrimPrefix(a.text, a.above) == strings.TrimPrefix(b.text, b.above)
	return !same && (m.source.Bucket == "" || a.above == b.above)
}

// checkReadings looks for a match of each reading that has a rival, or of every one if the pattern needs a match.
func (m *Matcher) checkReadings(ctx context.Context, readings []*reading, needsMatch bool) error {
	for _, r := range readings {
		if r.first.Load() == nil && (needsMatch || slices.ContainsFunc(readings, func(other *reading) bool { return m.rivals(r, other) })) {
			if _, err := m.find(ctx, r.prefix, func(path string) bool { return m.Match(path) && r.first.Load() != nil }); err != nil {
				return err
			}
		}
	}
	for _, a := range readings {
		for _, b := range readings {
			if err := m.checkRival(ctx, a, b); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkRival fails if b matches a path, although there is a sign that a is meant. That is a path that only a
// matches, or else a's folder: shop/*.json is unclear if the source shop has a folder shop, whatever that holds.
func (m *Matcher) checkRival(ctx context.Context, a, b *reading) (err error) {
	matched := b.first.Load()
	if matched == nil || !m.rivals(a, b) {
		return nil
	}
	var sign *string
	if folder := a.prefix[:strings.LastIndex(a.prefix, "/")+1]; a.above == "" && b.above != "" && fs.ValidPath(folder+"name") && folder != "" {
		sign, err = m.find(ctx, folder, func(string) bool { return true })
	} else if a.first.Load() != nil {
		sign, err = m.find(ctx, a.prefix, func(path string) bool { return a.match(path) && !b.match(path) })
	}
	if sign == nil || err != nil {
		return err
	}
	return fmt.Errorf("%w: --exclude %q has two meanings, because the source has both %q and %q; "+
		"start it with %q, and write [[] for a bracket or [/] for a second slash", ErrUnclear, a.pattern.text, *sign, *matched, m.source.Names[0])
}

// CheckDepth refuses a pattern that matches nothing, but would match further down, as it does in rsync
// and Git. An example is .env if there is only app/.env. It may list the whole source.
func (m *Matcher) CheckDepth(ctx context.Context) error {
	deeper := map[*Pattern]*regexp.Regexp{}
	for _, r := range m.readings {
		if r.above == "" && r.text == r.pattern.text && !strings.HasPrefix(r.text, "*") && clean(r.text) == r.text && r.text[0] != '/' {
			err := m.checkReadings(ctx, m.readingsOf(r.pattern), !r.pattern.Used())
			if err != nil {
				return err
			}
			if expression := compile("*/"+r.text, true); expression != nil && !r.pattern.Used() {
				deeper[r.pattern] = expression
			}
		}
	}
	if len(deeper) == 0 {
		return nil
	}
	var refusal error
	err := m.source.List(ctx, "", func(path string) bool {
		for p, expression := range deeper {
			if expression.MatchString(path) && !m.Match(path) {
				refusal = fmt.Errorf("%w: --exclude %q matches nothing, because it must match a whole path below the source; "+
					"write %q to leave out %q and the like, or %q to copy them", ErrUnclear, p.text, "**/"+p.text, path, "./"+p.text)
			}
		}
		return refusal == nil
	})
	return errors.Join(refusal, err)
}
