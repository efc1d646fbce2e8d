// Package shellword quotes names and paths in commands that objstore suggests to the operator, and reads such words back.
package shellword

import (
	"errors"
	"regexp"
	"strings"
)

const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+./:@,"

// Quote returns s as one literal word of a POSIX shell. It adds quotes only if they are needed.
func Quote(s string) string {
	if s != "" && strings.Trim(s, safe) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

var (
	errSyntax = errors.New("the value has shell syntax, such as $ or a comment, and nothing expands it; " +
		"write the value itself, and put it in single quotes if it has such characters")
	singleQuoted = regexp.MustCompile(`^'[^']*'(\\''[^']*')*$`)
	placeholder  = regexp.MustCompile(`^"?(\{\{.*\}\}|%[A-Z_]+%)"?$`) // of a template, or of Windows
	reference    = regexp.MustCompile(`\$\{\w+(:?[-?][^}]*)?\}|\$\(\w+( [^)]*)?\)|^\$[A-Z_][A-Z0-9_]*$`)
)

// Literal returns the text of a word that a shell would neither expand nor split, and so undoes Quote. It refuses any other
// word, because a program that reads the word from a file would store something else than its writer meant. The error omits the word.
func Literal(word string) (string, error) {
	last := len(word) - 1
	switch {
	case singleQuoted.MatchString(word):
		return strings.ReplaceAll(word[1:last], `'\''`, "'"), nil
	case placeholder.MatchString(word):
		return "", errSyntax
	case last > 0 && word[0] == '"' && word[last] == '"' && !strings.ContainsAny(word[1:last], "$`\\\""):
		return word[1:last], nil
	case strings.ContainsAny(word, "$`\\\"' \t\n;&|<>()‘’“”"), strings.HasPrefix(word, "#"), strings.HasPrefix(word, "~"):
		return "", errSyntax
	}
	return word, nil
}

// HasReference reports whether text has ${NAME} or $(command), or is $NAME or {{name}}. It is for places without a shell's quotes, such as
// JSON, where any other dollar sign is an ordinary character.
func HasReference(text string) bool {
	return reference.MatchString(text) || placeholder.MatchString(text)
}
