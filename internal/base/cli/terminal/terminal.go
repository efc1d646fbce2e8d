// Package terminal keeps text that users chose from acting on the terminal or log that shows it.
//
// An object key may hold an escape sequence that rewrites the screen, or a bidirectional override
// that makes it read as another key. Every command prints through a Writer, so no such character
// leaves the process. A Writer cannot tell a key's line breaks and tabs from those of the table
// around it: code that prints a name uses Quote or %q, and Line for a message from elsewhere.
package terminal

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// Quote returns s as a Go string literal if it has a space, quote, backslash or unprintable
// character. Different names never give the same result.
func Quote(s string) string {
	if quoted := strconv.Quote(s); quoted[1:len(quoted)-1] != s || strings.Contains(s, " ") {
		return quoted
	}
	return s
}

// Text escapes control characters, except line feeds and tabs. The escapes have the form \u001b,
// so a JSON document keeps its meaning. A byte that is not UTF-8 has the form \x9b.
func Text(s string) string { return escape(s, "\n\t") }

// Line is Text, but also escapes line feeds and tabs.
func Line(s string) string { return escape(s, "") }

func escape(s, keep string) string {
	var out []byte
	copied := 0
	for i, r := range s {
		switch {
		case r >= ' ' && r <= '~':
		case r == utf8.RuneError && !strings.HasPrefix(s[i:], "\ufffd"):
			out, copied = fmt.Appendf(out, `%s\x%02x`, s[copied:i], s[i]), i+1
		case isControl(r) && !strings.ContainsRune(keep, r):
			out, copied = fmt.Appendf(out, `%s\u%04x`, s[copied:i], r), i+utf8.RuneLen(r)
		}
	}
	return string(out) + s[copied:]
}

// isControl covers C0, DEL, C1, the bidirectional controls and Unicode's own line breaks.
func isControl(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Writer applies Text to a stream. It is safe for concurrent use if its destination is.
type Writer struct {
	to io.Writer
	mu struct {
		sync.Mutex
		partial string // the start of a character that the next write completes
		failure error
	}
}

// NewWriter returns a Writer that makes one write to w for each of its own.
func NewWriter(w io.Writer) *Writer { return &Writer{to: w} }

func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	text := w.mu.partial + string(p)
	end := max(0, len(text)-utf8.UTFMax+1)
	for end < len(text) && utf8.FullRuneInString(text[end:]) {
		end++
	}
	w.mu.partial = strings.Clone(text[end:])
	w.mu.Unlock()
	if _, err := w.to.Write([]byte(Text(text[:end]))); err != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.mu.failure = err
		return 0, err
	}
	return len(p), nil
}

// Err returns the error of the last write that failed, or nil.
func (w *Writer) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.failure
}

// Screen returns the terminal that w writes to, or nil if there is none. A progress bar sends its
// own control sequences there, and its text through Line.
func Screen(w io.Writer) *os.File {
	if f := File(w); f != nil && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// File returns the file, pipe or device that w writes to, or nil if there is none.
func File(w io.Writer) *os.File {
	if escaping, ok := w.(*Writer); ok {
		w = escaping.to
	}
	f, _ := w.(*os.File)
	return f
}
