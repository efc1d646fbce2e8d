// Package sample is run by the real go command, in a copy of the module.
package sample

import (
	"os/exec"
	"testing"

	"objstore/internal/test/testenv"
)

func TestProcess(t *testing.T) {
	testenv.RequireE2E(t)
	t.Log("the process test ran")
}

func BenchmarkProcess(b *testing.B) { testenv.RequireE2E(b) }

func TestScripts(t *testing.T) {
	testenv.DependOn(t, "scripts")
	if err := exec.Command("sh", "-ec", "for script in scripts/*; do . $script; done").Run(); err != nil {
		t.Fatal(err)
	}
}
