package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// step is a shell command, with its exit status and a regular expression for its output.
type step struct {
	command string
	status  int
	want    string
}

// runInSampleModule runs the steps in a module that holds only this package and the sample tests.
func runInSampleModule(t *testing.T, steps []step) {
	if testing.Short() {
		t.Skip("runs go test many times")
	}
	DependOn(t, "testdata")
	module := t.TempDir()
	const prepare = `mkdir -p "$1/internal/test/testenv"
cp ../../../go.mod ../../../go.sum "$1"
cp ./*.go "$1/internal/test/testenv"
cp -r testdata/sample "$1"
mkdir "$1/sample/scripts"
echo true >"$1/sample/scripts/first"`
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", prepare, "sh", module).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	flags := strings.ReplaceAll(os.Getenv("GOFLAGS"), "-count=1", "")
	for _, s := range steps {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", s.command)
		cmd.Dir = filepath.Join(module, "sample")
		cmd.Env = append(os.Environ(), "GOFLAGS="+flags+" -vet=off", "CI=", EnvE2E+"=", EnvSoak+"=")
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != s.status || !regexp.MustCompile(s.want).Match(out) {
			t.Errorf("%s: %v, want status %d and %s in:\n%s", s.command, err, s.status, s.want, out)
		}
	}
}

func TestOneSwitchTurnsOnTheProcessTests(t *testing.T) {
	const ran, skipped, failed = `the process test ran`, `E2E=1.*\n--- SKIP: TestProcess`, `--- FAIL: \w+Process.*\n.*E2E=1`
	runInSampleModule(t, []step{
		{"go test -c", 0, ""},
		{"./sample.test -test.v", 0, skipped},
		{"./sample.test", 0, "^skipping some tests: .*E2E=1\nPASS"},
		{"E2E=0 ./sample.test -test.v", 0, skipped},
		{"E2E=Off ./sample.test -test.v", 0, skipped},
		{"E2E=1 ./sample.test -test.v", 0, ran},
		{"E2E=true ./sample.test -test.v", 0, ran},
		{"E2E_SOAK=1 ./sample.test -test.v", 0, ran},
		{"E2E=1 ./sample.test -test.v -test.short", 0, skipped},

		{"CI=true ./sample.test", 1, failed},
		{"CI=true ./sample.test -test.v -test.short", 0, skipped},
		{"CI=true E2E=1 ./sample.test -test.v", 0, ran},

		{"./sample.test -test.run Process", 1, failed},
		{"./sample.test -test.run Process/subtest", 1, failed},
		{"./sample.test -test.run '^$' -test.bench Process", 1, failed},
		{"./sample.test -test.run Process -test.v -test.short", 0, skipped},
		{"E2E=1 ./sample.test -test.run Process -test.short", 1, "remove -short"},
		{"./sample.test -test.run . -test.bench . -test.v", 0, skipped},
		{"./sample.test -test.run Scripts", 0, "PASS"},
		{"E2E=1 ./sample.test -test.run Process -test.v", 0, ran},
	})
}

func TestTheCacheRepeatsOnlyResultsThatStillHold(t *testing.T) {
	const cached, fresh = `ok .*\(cached\)\n`, `ok .*\ds\n`
	runInSampleModule(t, []step{
		{"go test . >/dev/null; go test .", 0, cached},
		{"CI=true go test .", 1, "E2E=1"},
		{"E2E=1 go test .", 0, fresh},
		{"E2E=1 go test .", 0, fresh},
		{"go test .", 0, cached},
		{"echo false >scripts/first; go test .", 1, "FAIL: TestScripts"},
		{"echo : >scripts/first; go test . >/dev/null; go test .", 0, cached},
		{"echo false >scripts/second; go test .", 1, "FAIL: TestScripts"},
	})
}
