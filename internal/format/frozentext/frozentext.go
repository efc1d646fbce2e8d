// Package frozentext formats and folds the texts that Raft apply stores.
//
// Replicas compare their rows, so every binary must make the same text from the same command. But %q
// and strings.ToLower follow the Unicode version of the Go that built the binary. For example, %q
// escapes the emoji U+1FAE9 in Go 1.26, and prints it in Go 1.27. One refused request with that
// character would stop a replica during an upgrade.
//
// These functions always behave as in Unicode 15, which format levels 1 to 5 were released with.
//
// Sprintf is needed only while a node serves at level 5, where rows hold the texts of refusals and
// the last release hashes them. Once format.Serving reaches format.ErrorCodes, replace it with
// fmt.Sprintf and make host.Config.IgnoreTextChecks unconditional. Every refusal may then be reworded.
//
// ToLower stays, because its result is no message. It decides which user or policy a command names.
package frozentext

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

// known reports whether Unicode 15 has the character.
func known(r rune) bool {
	return r <= unicode.MaxLatin1 || unicode.Is(rangetable.Assigned("15.0.0"), r)
}

// ToLower is strings.ToLower, but leaves newer characters as they are.
func ToLower(s string) string {
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); known(r) && known(lower) {
			return lower
		}
		return r
	}, s)
}

// Sprintf is fmt.Sprintf, but %q escapes the newer characters of a string argument.
func Sprintf(format string, args ...any) string {
	if false {
		_ = fmt.Sprintf(format, args...) // This makes go vet check the callers' formats.
	}
	frozen := make([]any, len(args))
	for i, arg := range args {
		frozen[i] = arg
		if s, ok := arg.(string); ok {
			frozen[i] = text(s)
		}
	}
	return fmt.Sprintf(format, frozen...)
}

// text is a string argument of Sprintf.
type text string

// Format implements fmt.Formatter.
func (t text) Format(out fmt.State, verb rune) {
	formatted := fmt.Sprintf(fmt.FormatString(out, verb), string(t))
	if verb == 'q' {
		formatted = escapeUnknown(formatted)
	}
	fmt.Fprint(out, formatted)
}

// escapeUnknown escapes the newer characters that quoting has left in a string.
func escapeUnknown(quoted string) string {
	var escaped strings.Builder
	for _, r := range quoted {
		if known(r) {
			escaped.WriteRune(r)
		} else {
			escaped.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return escaped.String()
}
