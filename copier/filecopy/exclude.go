package filecopy

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
)

// wildcard matches one element of a pattern. A bracket that is never closed is an ordinary character.
var wildcard = regexp.MustCompile(`(?s)\[(?:!.|[^!])[^\]]*\]|.`)

// Pattern selects paths as the AWS CLI's --exclude does. It must match the whole path below the
// source, and * also matches slashes. It is safe for concurrent use.
//
// The AWS CLI ignores --exclude private if that is a folder, and copies what the user wanted left
// out. Here the folder's plain path selects its contents, unless an object has that very key. A
// listing gives the object first.
type Pattern struct {
	text    string
	regexp  *regexp.Regexp
	folder  string // text as the path of a folder, with a slash at its end
	matched atomic.Bool
	isFile  atomic.Bool // text is the path of a file
}

// ParsePattern reads a pattern with the wildcards *, ?, [a-z] and [!a-z].
func ParsePattern(text string) (*Pattern, error) {
	expression := wildcard.ReplaceAllStringFunc(strings.ToValidUTF8(text, "?"), func(element string) string {
		switch {
		case element == "*":
			return ".*"
		case element == "?":
			return "."
		case element == "[" || element[0] != '[':
			return regexp.QuoteMeta(element)
		}
		if set, negated := strings.CutPrefix(element[1:len(element)-1], "!"); negated {
			return "[^" + regexp.QuoteMeta(set) + "]"
		}
		return "[" + regexp.QuoteMeta(element[1:len(element)-1]) + "]"
	})
	compiled, err := regexp.Compile(`(?s)\A` + expression + `\z`)
	if err != nil {
		return nil, fmt.Errorf("%q has an invalid set of characters; write [a-z], or [[] for a bracket", text)
	}
	return &Pattern{text: text, regexp: compiled, folder: strings.TrimSuffix(strings.TrimPrefix(text, "./"), "/") + "/"}, nil
}

// Patterns are all that a run excludes.
type Patterns []*Pattern

// match reports whether a file, or the marker of an empty folder, is excluded.
func (all Patterns) match(relative string) (excluded bool) {
	for _, p := range all {
		excluded = p.match(relative) || excluded
	}
	return excluded
}

// matchAllIn reports whether everything in a folder is excluded. Its path ends with a slash.
func (all Patterns) matchAllIn(folder string) (excluded bool) {
	for _, p := range all {
		excluded = ((strings.HasSuffix(p.text, "*") || p.namesFolderOf(folder)) && p.match(folder)) || excluded
	}
	return excluded
}

func (p *Pattern) match(relative string) bool {
	if !p.regexp.MatchString(relative) && !p.namesFolderOf(relative) {
		return false
	}
	if relative == p.text && relative != p.folder {
		p.isFile.Store(true)
	}
	p.matched.Store(true)
	return true
}

func (p *Pattern) namesFolderOf(relative string) bool {
	return p.text != "" && strings.HasPrefix(relative, p.folder) && !p.isFile.Load()
}

// unused returns a line for each pattern that has matched nothing. What it was meant
// for may thus have been copied.
func (all Patterns) unused() (lines string) {
	for _, p := range all {
		if !p.matched.Load() {
			lines += fmt.Sprintf("Warning: --exclude %q matched nothing. "+
				"A pattern must match a whole path below SOURCE, as '.git' or '*.tmp' do.\n", p.text)
		}
	}
	return lines
}
