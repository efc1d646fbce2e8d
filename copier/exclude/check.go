package exclude

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// ErrUnclear means that a pattern may not leave out what the user meant.
var ErrUnclear = errors.New("nothing was copied")

// foreignSyntax matches what is rare in a name, but common in a list, a regular expression, text for
// a shell, and a path outside the source.
var foreignSyntax = regexp.MustCompile(`[,;|\\"\pC]|\A(?:[\s'!^/]|~/|\w+:/)|[\s'$]\z|\s[*.]|\$[{(A-Za-z]|(?:\A|/)\.\.(?:/|\z)|\A\./?\z|\{\d+\.\.`)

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

// checkReadings looks for a match of each reading that has a rival, or of every one if the pattern needs a match.
func (m *Matcher) checkReadings(ctx context.Context, readings []*reading, needsMatch bool) error {
	rivals := func(a, b *reading) bool { return a != b && (m.source.Bucket == "" || a.above == b.above) }
	for _, r := range readings {
		if r.first.Load() != nil || (!needsMatch && !slices.ContainsFunc(readings, func(other *reading) bool { return rivals(r, other) })) {
			continue
		}
		err := m.source.List(ctx, r.prefix, func(path string) bool {
			m.Match(path)
			return r.first.Load() == nil
		})
		if err != nil {
			return err
		}
	}
	for _, a := range readings {
		for _, b := range readings {
			if one, other := a.first.Load(), b.first.Load(); rivals(a, b) && one != nil && other != nil && !b.regexp.MatchString(b.above+*one) {
				return fmt.Errorf("%w: --exclude %q may mean %q or %q below the source; start it with %q, and write [[] for a bracket or [/] for a second slash",
					ErrUnclear, a.pattern.text, *one, *other, m.source.Names[0])
			}
		}
	}
	return nil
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
