// Package testdoc keeps the generated sections of the manual equal to the code, and gives tests the
// examples of a page.
package testdoc

import (
	"os"
	"strings"
	"testing"
)

// Section is the text between two comments in a Markdown page.
type Section struct {
	Page    string // path from the test's folder
	Name    string // in the comments
	Command string // that rewrites the section
}

// Check fails the test if the section differs from text. With update, it rewrites it instead.
func (s Section) Check(t *testing.T, text string, update bool) {
	t.Helper()
	begin := "<!-- " + s.Name + ": begin -->\n"
	end := "<!-- " + s.Name + ": end -->\n"
	page, err := os.ReadFile(s.Page)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begins := strings.Cut(string(page), begin)
	old, tail, ends := strings.Cut(rest, end)
	switch {
	case !begins || !ends:
		t.Fatalf("%s lacks the lines\n%s%s", s.Page, begin, end)
	case old == text:
	case !update:
		t.Fatalf("%s: the section %q differs from the code; run %s", s.Page, s.Name, s.Command)
	default:
		if err := os.WriteFile(s.Page, []byte(head+begin+text+end+tail), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
