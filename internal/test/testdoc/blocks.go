package testdoc

import (
	"os"
	"strings"
	"testing"
)

// Block is a fenced code block of a Markdown page.
type Block struct {
	Heading  string // the nearest one above it
	Language string
	Text     string // without the indentation of its fence
}

// Blocks returns the code blocks of a page in order. page is a path from the test's folder.
func Blocks(t *testing.T, page string) (blocks []Block) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var heading, indent string
	inside := false
	for line := range strings.Lines(string(text)) {
		before, language, found := strings.Cut(line, "```")
		fence := found && strings.TrimSpace(before) == ""
		switch {
		case fence && inside:
			inside = false
		case fence:
			inside, indent = true, before
			blocks = append(blocks, Block{Heading: heading, Language: strings.TrimSpace(language)})
		case inside:
			blocks[len(blocks)-1].Text += strings.TrimPrefix(line, indent)
		case strings.HasPrefix(line, "#"):
			heading = strings.Trim(line, "# \n")
		}
	}
	return blocks
}
