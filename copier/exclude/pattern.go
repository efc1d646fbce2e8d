// Package exclude decides which paths the --exclude of cp and migrate leaves out.
//
// A pattern that misses its target copies what the user wanted left out, and a warning comes too
// late for that. So a pattern is read in every way that people write a path: below the source run,
// .env, ./.env, run/.env and /srv/jobs/run/.env all name one file. Before anything is copied, Check
// looks at the source, and refuses a pattern that has two meanings there or seems to be in another language.
//
//	pattern.go  the wildcards
//	matcher.go  the ways to read a pattern for one source
//	check.go    the refusals
package exclude

import (
	"errors"
	"regexp"
	"strings"
	"sync/atomic"
)

const maxPatternBytes = 8192 // a path has at most half of that

var (
	// element matches one element of a pattern. A bracket that is never closed is an ordinary character.
	element = regexp.MustCompile(`(?s)(?:\A|/)(?:\*\*/)+|\[(?:!.|[^!])[^\]]*\]|.`)
	// plainSet matches a set that is unlikely to be part of a name, as [1] and [id] may be.
	plainSet = regexp.MustCompile(`(?s)\[(?:(?:\w-\w)+|\W|![^\]]+)\]`)
)

// Pattern is one value of --exclude. It is safe for concurrent use.
type Pattern struct {
	text string
	used atomic.Bool // It has matched a path or a bucket.
}

// Parse reads a pattern with the wildcards *, ?, [a-z], [!a-z] and **/.
func Parse(text string) (*Pattern, error) {
	if text == "" || len(text) > maxPatternBytes {
		return nil, errors.New("the pattern is empty or too long; give a path, or a pattern such as '*.tmp'")
	}
	return &Pattern{text: text}, nil
}

func (p *Pattern) String() string { return p.text }

// Used reports whether the pattern has matched a path or a bucket.
func (p *Pattern) Used() bool { return p.used.Load() }

// MatchBucket reports whether the pattern names a whole bucket.
func (p *Pattern) MatchBucket(name string) bool {
	if p.text != name && p.text != name+"/" && p.text != name+"/*" {
		return false
	}
	p.used.Store(true)
	return true
}

// compile returns the expression for the paths that text matches and for all that is below them,
// or nil if a set is invalid. Without sets, brackets are ordinary characters.
func compile(text string, sets bool) *regexp.Regexp {
	valid := true
	expression := element.ReplaceAllStringFunc(text, func(e string) string {
		switch {
		case e == "*":
			return ".*"
		case e == "?":
			return "."
		case strings.HasSuffix(e, "**/"):
			return e[:strings.Index(e, "*")] + "(?:.*/)?"
		case e == "[" || e[0] != '[' || !sets:
			return regexp.QuoteMeta(e)
		}
		set, negated := strings.CutPrefix(e[1:len(e)-1], "!")
		if negated {
			return "[^" + regexp.QuoteMeta(set) + "]"
		}
		// In other languages, [^a] and [[:digit:]] mean something else than these characters.
		valid = valid && (len(set) == 1 || set[0] != '^') && !strings.HasPrefix(set, "[:")
		return "[" + regexp.QuoteMeta(set) + "]"
	})
	below := `(?:/.*)?`
	if strings.HasSuffix(text, "/") {
		below = ".*"
	}
	compiled, err := regexp.Compile(`(?s)\A` + expression + below + `\z`)
	if err != nil || !valid {
		return nil
	}
	return compiled
}
