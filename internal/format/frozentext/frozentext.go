// Package frozentext formats and folds the texts that Raft apply stores.
//
// Replicas compare their rows, so every binary must make the same text from the same command. But %q
// and strings.ToLower follow the Unicode version of the Go that built the binary. For example, %q
// escapes the emoji U+1FAE9 in Go 1.26, and prints it in Go 1.27. One refused request with that
// character would stop a replica during an upgrade.
//
// Sprintf and ToLower always behave as in Unicode 15, which format levels 1 to 5 were released with.
// The digests in the stamps of copies have the same problem, and use Unicode.Quote.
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

// Unicode is a version of Unicode that is no newer than that of Go.
type Unicode string

const (
	Unicode15 Unicode = "15.0.0" // Go 1.26 built the releases up to 0.5 with it.
	Unicode17 Unicode = "17.0.0" // Go 1.27 built release 0.6 with it.
)

// has reports whether the version has the character.
func (u Unicode) has(r rune) bool {
	return r <= unicode.MaxLatin1 || unicode.Is(rangetable.Assigned(string(u)), r)
}

// Quote formats a string, or a slice or map of strings, as %q does in this version.
func (u Unicode) Quote(value any) string { return u.escapeUnknown(fmt.Sprintf("%q", value)) }

// ToLower is strings.ToLower, but leaves newer characters as they are.
func ToLower(s string) string {
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); Unicode15.has(r) && Unicode15.has(lower) {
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
		formatted = Unicode15.escapeUnknown(formatted)
	}
	fmt.Fprint(out, formatted)
}

// escapeUnknown escapes the newer characters that quoting has left in a string.
func (u Unicode) escapeUnknown(quoted string) string {
	var escaped strings.Builder
	for _, r := range quoted {
		if u.has(r) {
			escaped.WriteRune(r)
		} else {
			escaped.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return escaped.String()
}
