package testcluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/internal/test/testenv"
)

// EnvPython names the interpreter for all tests of the Python package.
const EnvPython = "E2E_PYTHON"

// Python returns an interpreter that has the modules. Without one it skips the test, or fails it
// if CI=true. It prefers the system's, whose botocore is the oldest that the package supports.
func Python(tb testing.TB, modules ...string) string {
	tb.Helper()
	testenv.RequireE2E(tb)
	const probe = `import importlib.util, sys
assert sys.version_info >= (3, 10) and all(map(importlib.util.find_spec, sys.argv[1:]))`
	candidates := []string{"/usr/bin/python3"}
	if chosen := os.Getenv(EnvPython); chosen != "" {
		candidates = []string{chosen}
	} else if cache, err := os.UserCacheDir(); err == nil {
		for _, environment := range []string{"python", "training", "stacks"} {
			candidates = append(candidates, filepath.Join(cache, "objstore-e2e/apps", environment, "bin/python"))
		}
	}
	for _, python := range candidates {
		if exec.Command(python, append([]string{"-c", probe}, modules...)...).Run() == nil {
			return python
		}
	}
	testenv.Missing(tb, "none of %v has %v: run scripts/test-apps-tools, or set %s", candidates, modules, EnvPython)
	return ""
}

// InstallPythonPackage installs the package with pip and without a network, into two new virtual
// environments that have PyTorch. It returns their interpreters by source: "wheel", which is built
// from the checkout's files, and "git", which is its last commit.
func InstallPythonPackage(tb testing.TB, checkout string) map[string]string {
	tb.Helper()
	python := Python(tb, "torch", "safetensors", "botocore", "pip", "setuptools")
	dir := installPythonPackage(tb, python, checkout, `install git "git+$url#subdirectory=python"`)
	return map[string]string{"wheel": dir + "/wheel/bin/python", "git": dir + "/git/bin/python"}
}

// InstallPythonWheel is InstallPythonPackage for the wheel alone, in an environment that also has
// the modules.
func InstallPythonWheel(tb testing.TB, checkout string, modules ...string) string {
	tb.Helper()
	python := Python(tb, append([]string{"torch", "safetensors", "botocore", "pip", "setuptools"}, modules...)...)
	return installPythonPackage(tb, python, checkout, "") + "/wheel/bin/python"
}

// installPythonPackage installs the wheel, runs more shell commands, and returns the folder that
// holds the virtual environments.
func installPythonPackage(tb testing.TB, python, checkout, more string) string {
	tb.Helper()
	// The .pth file lends the dependencies, even if PYTHON is in a virtual environment itself.
	const script = `site='import sysconfig; print(sysconfig.get_path("purelib"))'
install() {
	"$PYTHON" -m venv --without-pip --system-site-packages "$1"
	"$PYTHON" -c "$site" >"$("$1/bin/python" -c "$site")/dependencies.pth"
	"$1/bin/python" -m pip --isolated install --no-index --no-cache-dir --no-build-isolation "$2"
}
git config --global safe.directory '*'
url=$("$PYTHON" -c 'import pathlib; print(pathlib.Path.cwd().as_uri())')
scripts/build-wheel "$1"
cd "$1"
install wheel "$(echo ./*.whl)[torch,safetensors]"
`
	dir := tb.TempDir()
	cmd := exec.CommandContext(tb.Context(), "sh", "-ec", script+more, "sh", dir)
	cmd.Dir = checkout
	cmd.Env = append(Environ(), "PYTHON="+python, "PYTHONPATH=", "HOME="+dir,
		"GIT_CONFIG_GLOBAL="+filepath.Join(dir, ".gitconfig"))
	if out, err := cmd.CombinedOutput(); err != nil {
		tb.Fatalf("install the Python package: %v\n%s", err, out)
	}
	return dir
}
