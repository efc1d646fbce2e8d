package main

import (
	"bytes"
	"os/exec"
	"testing"
)

func TestSkippedTestsAreGroupedByReason(t *testing.T) {
	events, err := exec.CommandContext(t.Context(), "go", "test", "-json", "./testdata/sample").Output()
	if err != nil {
		t.Fatalf("go test: %v\n%s", err, events)
	}
	const want = `Skipped: needs root
    scripts/internal/skips/testdata/sample TestFileSystems (subtests)
    scripts/internal/skips/testdata/sample TestMount
Skipped: no reason given
    scripts/internal/skips/testdata/sample TestSilent
`
	if got, err := report(bytes.NewReader(events)); err != nil || got != want {
		t.Errorf("got error %v and\n%s\nwant\n%s", err, got, want)
	}
	if _, err := report(bytes.NewReader(events[:len(events)-5])); err == nil {
		t.Error("truncated events were accepted")
	}
}
