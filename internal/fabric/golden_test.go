package fabric

import (
	"flag"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write golden sections anew")

const minCases = 40 // distinct misconfigurations

func fixtures(t testing.TB, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join("testdata", dir, "*.txtar"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no fixtures in testdata/%s: %v", dir, err)
	}
	return names
}

func table(t testing.TB, r *Report, all bool) string {
	t.Helper()
	var b strings.Builder
	if err := r.WriteTable(&b, all); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestGoldenOfEachHealthyHost(t *testing.T) {
	for _, name := range fixtures(t, "base") {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".txtar"), func(t *testing.T) {
			f := loadFixture(t, name)
			r := JudgeHost(f.host(t.Context()), f.opt)
			f.compare(t, table(t, r, true))
			for _, x := range r.Results {
				if x.Verdict == Fail || x.Verdict == Inconclusive {
					t.Errorf("a healthy host has %s %s: %s", x.Check, x.Verdict, x.Read)
				}
			}
		})
	}
}

func TestGoldenOfEachMisconfiguration(t *testing.T) {
	names := fixtures(t, "cases")
	if len(names) < minCases {
		t.Errorf("%d cases, expected at least %d", len(names), minCases)
	}
	seen := map[string]string{}
	for _, name := range names {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".txtar"), func(t *testing.T) {
			f := loadFixture(t, name)
			r := JudgeHost(f.host(t.Context()), f.opt)
			got := table(t, r, false)
			f.compare(t, got)
			if len(f.expect) == 0 {
				t.Fatal("expects nothing")
			}
			if strings.HasSuffix(f.expect[0], "PASS") && r.Verdict == Fail {
				t.Error("a correct set-up FAILs")
			}
			for _, want := range f.expect {
				if !slices.ContainsFunc(r.Results, func(x Result) bool { return x.Check+" "+x.Verdict.String() == want }) {
					t.Errorf("%s was not found", want)
				}
			}
			for _, x := range r.Results {
				if x.Verdict != Pass && (x.Fix == "" || x.Meaning == "" || x.Read == "" || strings.ContainsAny(x.Fix, "{}")) {
					t.Errorf("%s %s names no fix: %+v", x.Check, x.Verdict, x)
				}
			}
			if was := seen[got]; was != "" && !strings.HasSuffix(f.expect[0], "PASS") {
				t.Errorf("the same report as %s", was)
			}
			seen[got] = name
		})
	}
}

// TestEveryCheckOfAHostCanGoWrong looks for a case for each check: one without would be a guard that nobody saw fail.
func TestEveryCheckOfAHostCanGoWrong(t *testing.T) {
	wrong := map[string]bool{}
	for _, name := range slices.Concat(fixtures(t, "cases"), fixtures(t, "base")) {
		f := loadFixture(t, name)
		for _, x := range Judge(f.host(t.Context()), f.opt) {
			if x.Verdict != Pass {
				wrong[x.Check] = true
			}
		}
	}
	for _, c := range Checks() {
		if (c.host != nil || c.port != nil || c.iface != nil || c.phys != nil || c.s3 != nil || c.link != nil) && !wrong[c.ID] {
			t.Errorf("%s goes wrong in no case", c.ID)
		}
		if c.Why == "" || c.Fix == "" || c.Reads == "" || c.Rule == "" {
			t.Errorf("%s is not explained", c.ID)
		}
	}
}
