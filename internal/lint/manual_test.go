package lint

import (
	"bytes"
	"path"
	"strings"
	"testing"
)

// maxManualWords keeps the manual short enough to keep true. Words are counted as by wc -w.
const maxManualWords = 52000

func inManual(name string) bool {
	background := strings.HasPrefix(name, "docs/formats/") || strings.HasPrefix(name, "docs/decisions/")
	return name == "README.md" || strings.HasPrefix(name, "docs/") && path.Ext(name) == ".md" && !background
}

func TestTheManualStaysWithinItsWordBudget(t *testing.T) {
	files, err := Load("../..")
	if err != nil {
		t.Fatal(err)
	}
	total := 0
	for _, f := range files {
		if inManual(f.Path) {
			total += len(bytes.Fields(f.Src))
		}
	}
	t.Logf("the manual has %d words", total)
	if total == 0 || total > maxManualWords {
		t.Errorf("the README and docs/, without formats/ and decisions/, have %d words; want 1 to %d", total, maxManualWords)
	}
}
