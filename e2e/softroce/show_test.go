package softroce

import (
	"bufio"
	"bytes"
	"regexp"
	"strings"
	"testing"
)

// maxShown bounds what is repeated of one failed test's output, in lines: the last ones, which have the reason.
const maxShown = 80

var (
	resultLine = regexp.MustCompile(`^(?: {4})?--- (PASS|FAIL|SKIP): (\S+) \(([0-9.]+)s\)`)
	deepGood   = regexp.MustCompile(`^ {8,}--- (?:PASS|SKIP): `) // says nothing of why a test above it failed
	nameLine   = regexp.MustCompile(`^=== (?:RUN|NAME|CONT) +(\S+)$`)
)

// result is one test of the first two levels that ran in the machines.
type result struct {
	verdict, name, seconds string
	said                   []string // what it and the tests below it printed, at most maxShown lines
}

// results reads the verbose output of test binaries, with whatever else a machine prints. A line belongs to the test
// that was named last.
func results(out []byte) []result {
	var found []result
	said := map[string][]string{}
	current := ""
	lines := bufio.NewScanner(bytes.NewReader(out))
	lines.Buffer(nil, len(out)+1)
	for lines.Scan() {
		line := lines.Text()
		if m := nameLine.FindStringSubmatch(line); m != nil {
			current = m[1]
			continue
		}
		m := resultLine.FindStringSubmatch(line)
		if m == nil {
			if deepGood.MatchString(line) {
				continue
			}
			for _, name := range firstTwo(current) {
				said[name] = append(said[name], line)
				if n := len(said[name]); n > maxShown {
					said[name] = said[name][n-maxShown:]
				}
			}
			continue
		}
		found = append(found, result{m[1], m[2], m[3], nil})
	}
	for i := range found {
		if found[i].verdict != "PASS" {
			found[i].said = said[found[i].name]
		}
	}
	return found
}

// firstTwo returns the names of the first and second level of the test that a line belongs to.
func firstTwo(name string) []string {
	if name == "" {
		return nil
	}
	parts := strings.SplitN(name, "/", 3)
	if len(parts) == 1 {
		return parts
	}
	return []string{parts[0], parts[0] + "/" + parts[1]}
}

// show repeats each result of the first two levels that was printed in the machines as a test here, with what a failed
// one printed, and returns how many there were.
func show(t *testing.T, out []byte) int {
	found := results(out)
	for _, r := range found {
		t.Run(r.name, func(t *testing.T) {
			switch r.verdict {
			case "FAIL":
				t.Errorf("failed in the machine after %s s, having printed:\n%s", r.seconds, strings.Join(r.said, "\n"))
			case "SKIP":
				t.Skipf("in the virtual machine: %s", strings.TrimSpace(strings.Join(r.said, "\n")))
			default:
				t.Logf("passed after %s s", r.seconds)
			}
		})
	}
	return len(found)
}

func TestTheReasonOfATestThatFailedInAMachineIsFound(t *testing.T) {
	const out = `--- machine 1
[    1.0] something of the kernel
=== RUN   TestA
=== RUN   TestA/READ/1
    device_test.go:7: status of READ/1
=== RUN   TestA/READ/4096
    device_test.go:8: retries exceeded
=== RUN   TestB
    other_test.go:1: of B
=== NAME  TestA
    device_test.go:9: of A itself
--- FAIL: TestA (1.50s)
    --- FAIL: TestA/READ (1.00s)
        --- PASS: TestA/READ/1 (0.00s)
        --- FAIL: TestA/READ/4096 (0.47s)
--- PASS: TestB (0.00s)
--- SKIP: TestC (0.00s)
FAIL
`
	got := results([]byte(out))
	if len(got) != 4 || got[0].name != "TestA" || got[1].name != "TestA/READ" || got[2].name != "TestB" || got[3].verdict != "SKIP" {
		t.Fatalf("found %+v", got)
	}
	all := strings.Join(got[0].said, "\n")
	for _, want := range []string{"retries exceeded", "status of READ/1", "of A itself"} {
		if !strings.Contains(all, want) {
			t.Errorf("%q is missing from what TestA said:\n%s", want, all)
		}
	}
	if s := strings.Join(got[1].said, "\n"); !strings.Contains(s, "retries exceeded") || strings.Contains(s, "of A itself") || strings.Contains(s, "of B") {
		t.Errorf("TestA/READ said:\n%s", s)
	}
	if got[2].said != nil {
		t.Errorf("a test that passed has a reason: %q", got[2].said)
	}
	long := "=== RUN   TestLong\n" + strings.Repeat("    a line\n", 10*maxShown) + "    the reason\n--- FAIL: TestLong (0.00s)\n"
	if got := results([]byte(long)); len(got) != 1 || len(got[0].said) != maxShown || got[0].said[maxShown-1] != "    the reason" {
		t.Errorf("of a long output: %+v", got)
	}
}
