package migrate

import (
	"strings"
	"unicode/utf8"
)

const (
	maxPatternKeys = 5000        // bounds MinIO's work for one request
	folderSuffix   = "__XLDIR__" // on MinIO's drives, in place of a key's final slash
)

// drivePath returns the directory of a key in MinIO.
func drivePath(key string) string {
	if name, isFolder := strings.CutSuffix(key, "/"); isFolder {
		return name + folderSuffix
	}
	return key
}

// quoteGlob makes a pattern of a path. Some releases of MinIO refuse any pattern with two dots in a row.
var quoteGlob = strings.NewReplacer("*", "[*]", "?", "[?]", "[", "[[]", `\`, `[\\]`, "..", "[.][.]").Replace

// patternCover turns sorted paths into few glob patterns. Every path matches a pattern, and no
// directory above a path does. For example, a/1 a/2 b/1 c d become a*/*, b/1, c and d.
// Paths that are out of order still match; their patterns may only be too wide.
type patternCover struct {
	emit     func(pattern string)
	literal  int      // bytes that all paths start with, which no wildcard replaces
	previous string   // the path before pending
	pending  []string // all at one depth
}

func depth(path string) int { return strings.Count(path, "/") }

func (c *patternCover) add(path string) {
	for len(c.pending) == maxPatternKeys || (len(c.pending) > 0 && depth(c.pending[0]) != depth(path)) {
		c.emitFirst(path)
	}
	c.pending = append(c.pending, path)
}

func (c *patternCover) flush() {
	for len(c.pending) > 0 {
		c.emitFirst("")
	}
}

// emitFirst covers the first pending paths by the shortest prefix that neither neighbor has.
func (c *patternCover) emitFirst(next string) {
	first, end := c.pending[0], min(c.literal, len(c.pending[0]))
	shared := func() bool {
		return (c.previous != "" && strings.HasPrefix(c.previous, first[:end])) ||
			(next != "" && strings.HasPrefix(next, first[:end]))
	}
	for end < len(first) && (shared() || !utf8.RuneStart(first[end])) {
		end++
	}
	n := 1
	for !shared() && n < len(c.pending) && strings.HasPrefix(c.pending[n], first[:end]) {
		n++
	}
	if n == 1 {
		c.emit(quoteGlob(first))
	} else {
		c.emit(quoteGlob(first[:end]) + "*" + strings.Repeat("/*", depth(first[end:])))
	}
	c.previous, c.pending = c.pending[n-1], c.pending[n:]
}
