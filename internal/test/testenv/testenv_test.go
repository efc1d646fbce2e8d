package testenv

import (
	"os"
	"slices"
	"testing"
)

// outcome records the first way in which a test was ended.
type outcome struct {
	testing.TB
	ends []string
}

func (o *outcome) Fatalf(string, ...any) { o.ends = append(o.ends, "fail") }
func (o *outcome) Skipf(string, ...any)  { o.ends = append(o.ends, "skip") }

func TestAMissingToolFailsOnlyInCI(t *testing.T) {
	for ci, want := range map[string]string{"": "skip", "false": "skip", "true": "fail"} {
		t.Setenv("CI", ci)
		o := &outcome{TB: t}
		Missing(o, "no tool")
		if len(o.ends) == 0 || o.ends[0] != want {
			t.Errorf("CI=%q: got %v, want %s", ci, o.ends, want)
		}
	}
}

func TestOnlyTheCallersSettingsAreRemoved(t *testing.T) {
	for name, kept := range map[string]bool{"OBJ_TYPO": false, "AWS_PROFILE": false, "OBJSTORE_DIRS": false, "OBJDUMP": true, "E2E_SEED": true} {
		t.Setenv(name, "1")
		if got := slices.Contains(Environ(), name+"=1"); got != kept {
			t.Errorf("Environ has %s: %t, want %t", name, got, kept)
		}
		Clear()
		if _, got := os.LookupEnv(name); got != kept {
			t.Errorf("%s is set after Clear: %t, want %t", name, got, kept)
		}
	}
}
