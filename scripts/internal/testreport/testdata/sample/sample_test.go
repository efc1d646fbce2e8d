// Package sample produces the events that the report is tested with.
package sample

import "testing"

func TestPasses(t *testing.T) { t.Log("not a reason") }

func TestSilent(t *testing.T) { t.SkipNow() }

func TestMount(t *testing.T) {
	t.Log("seed 1")
	t.Skip("needs root")
}

func TestFileSystems(t *testing.T) {
	for _, name := range []string{"ext4", "xfs"} {
		t.Run(name, func(t *testing.T) { t.Skip("needs root") })
	}
}

func TestLong(t *testing.T) { t.Skip("runs in make soak") }

func TestLonger(t *testing.T) { t.Skip("runs in make soak") }

func TestSkippedOnlyIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
}

func TestFailsIfShort(t *testing.T) {
	t.Run("subtest", func(t *testing.T) {
		if testing.Short() {
			for i := range 6 {
				t.Log("step", i)
			}
			t.Error("as intended")
		}
	})
	t.Run("passes", func(t *testing.T) { t.Log("not a reason") })
	t.Log("n1.log:\nstarted")
}
