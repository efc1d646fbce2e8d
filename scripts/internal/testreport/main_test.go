package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSkippedAndFailedTestsAreListed(t *testing.T) {
	full, err := exec.CommandContext(t.Context(), "go", "test", "-json", "./testdata/sample").Output()
	if err != nil {
		t.Fatalf("go test: %v\n%s", err, full)
	}
	short, _ := exec.CommandContext(t.Context(), "go", "test", "-json", "-short", "./testdata/sample").Output()
	folder := fstest.MapFS{
		"full.json":  {Data: full},
		"short.json": {Data: short},
		"leak.json":  {Data: []byte(`{"Action":"fail","Package":"objstore/object"}`)},
		"phases":     {Data: []byte("not events")},
	}
	const want = `Skipped: needs root
    scripts/internal/testreport/testdata/sample TestFileSystems (subtests)
    scripts/internal/testreport/testdata/sample TestMount
Skipped: no reason given
    scripts/internal/testreport/testdata/sample TestSilent
Skipped: runs in make soak (2)
Failed: object (leak)
Failed: scripts/internal/testreport/testdata/sample TestFailsIfShort (short)
    sample_test.go:35: step 2
    sample_test.go:35: step 3
    sample_test.go:35: step 4
    sample_test.go:35: step 5
    sample_test.go:37: as intended
`
	got, err := report(folder)
	if _, rest, _ := strings.Cut(got, "Skipped:"); err != nil || "Skipped:"+rest != want {
		t.Errorf("got error %v and\n%s\nwant it to end with\n%s", err, got, want)
	}
	folder["full.json"].Data = full[:len(full)-5]
	if _, err := report(folder); err == nil || !strings.Contains(err.Error(), "full.json") {
		t.Errorf("truncated events: %v", err)
	}
}

func TestTheSlowestTestsComeFirst(t *testing.T) {
	const event = `{"Action":"pass","Package":"objstore/s3","Test":%q,"Elapsed":%d}`
	events := fmt.Sprintf(event+event+event, "TestParent/parallel", 99, "TestParent", 0, "", 500)
	want := "Slowest tests:\n    99 s  s3 TestParent (all)\n"
	for i := range 30 {
		events += fmt.Sprintf(event, fmt.Sprint("Test", i), i)
	}
	for i := 29; i > 10; i-- {
		want += fmt.Sprintf("    %d s  s3 Test%d (all)\n", i, i)
	}
	if got, err := report(fstest.MapFS{"all.json": {Data: []byte(events)}}); err != nil || got != want {
		t.Errorf("got error %v and\n%s\nwant\n%s", err, got, want)
	}
}

func FuzzReport(f *testing.F) {
	f.Add(`{"Action":"output","Test":"T/a","Output":" a.go:1: why"}{"Action":"skip","Test":"T/a"}`)
	f.Fuzz(func(t *testing.T, events string) {
		if text, err := report(fstest.MapFS{"a.json": {Data: []byte(events)}}); err != nil && text != "" {
			t.Errorf("a report despite %v", err)
		}
	})
}
