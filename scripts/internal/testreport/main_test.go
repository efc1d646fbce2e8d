package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"

	"objstore/internal/test/testenv"
)

func TestSkippedAndFailedTestsAreListed(t *testing.T) {
	testenv.DependOn(t, "testdata")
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
	got, err := report(folder, details)
	if _, rest, _ := strings.Cut(got, "Skipped:"); err != nil || "Skipped:"+rest != want {
		t.Errorf("got error %v and\n%s\nwant it to end with\n%s", err, got, want)
	}
	folder["full.json"].Data = full[:len(full)-5]
	if _, err := report(folder, details); err == nil || !strings.Contains(err.Error(), "full.json") {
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
	if got, err := report(fstest.MapFS{"all.json": {Data: []byte(events)}}, details); err != nil || got != want {
		t.Errorf("got error %v and\n%s\nwant\n%s", err, got, want)
	}
}

func TestTheSummaryCountsEachTestOnce(t *testing.T) {
	var short strings.Builder
	end := func(action, pkg, test, output string) {
		fmt.Fprintf(&short, `{"Action":"output","Package":%q,"Test":%q,"Output":%q}`, pkg, test, output)
		fmt.Fprintf(&short, `{"Action":%q,"Package":%q,"Test":%q}`, action, pkg, test)
	}
	end("pass", "s3", "TestA/subtest", "")
	end("pass", "s3", "TestA", "")
	end("skip", "s3", "TestBoto", " a.go:1: "+testenv.MissingPrefix+"boto3")
	end("pass", "s3", "", "ok  \ts3\t(cached)\n")
	end("skip", "e2e", "TestSmoke", " a.go:1: "+testenv.E2EAdvice)
	end("skip", "e2e", "TestChaos", " a.go:1: "+testenv.E2EAdvice)
	end("skip", "e2e", "TestLong", " a.go:1: "+soakReason)
	end("pass", "e2e", "", "ok  \te2e\t0.1s\n")
	end("fail", "object", "TestPut", " a.go:1: wrong bytes")
	end("skip", "untested", "", "")
	folder := fstest.MapFS{
		"short.json": {Data: []byte(short.String())},
		"smoke.json": {Data: []byte(`{"Action":"pass","Package":"e2e","Test":"TestSmoke"}`)},
	}
	const want = `Tests passed: 2 (Go's cache had 1 of the 2 package results)
Skipped for lack of a program or a privilege: 1
Left to the longer suites, such as make test-all: 2
Failed: object TestPut (short)
    a.go:1: wrong bytes
`
	if got, err := report(folder, summary); err != nil || got != want {
		t.Errorf("got error %v and\n%s\nwant\n%s", err, got, want)
	}
	if got, err := report(folder, details); err != nil || !strings.Contains(got, "E2E=1 (1)\n") {
		t.Errorf("got error %v, and the process tests are not counted in\n%s", err, got)
	}
}

func FuzzReport(f *testing.F) {
	f.Add(`{"Action":"output","Test":"T/a","Output":" a.go:1: why"}{"Action":"skip","Test":"T/a"}`)
	f.Fuzz(func(t *testing.T, events string) {
		if text, err := report(fstest.MapFS{"a.json": {Data: []byte(events)}}, details); err != nil && text != "" {
			t.Errorf("a report despite %v", err)
		}
	})
}
