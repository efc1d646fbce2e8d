package testcluster

import (
	"cmp"
	"os"
	"os/exec"
	"testing"
)

// EnvPython names the interpreter for all tests of the Python package.
const EnvPython = "E2E_PYTHON"

// Python returns an interpreter that has the modules. Without one it skips the test, or fails it
// if CI=true.
func Python(tb testing.TB, modules ...string) string {
	tb.Helper()
	const probe = "import importlib.util, sys; sys.exit(not all(map(importlib.util.find_spec, sys.argv[1:])))"
	python := cmp.Or(os.Getenv(EnvPython), "/usr/bin/python3")
	if exec.Command(python, append([]string{"-c", probe}, modules...)...).Run() == nil {
		return python
	}
	report := tb.Skipf
	if os.Getenv("CI") == "true" {
		report = tb.Fatalf
	}
	report("needs Python with %v: run make tools, or set %s", modules, EnvPython)
	return ""
}
