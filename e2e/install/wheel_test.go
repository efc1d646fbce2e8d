package install

import (
	"archive/zip"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

func TestTheWheelIsCompleteAndReproducible(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	// The copy has another path, and other file times and modes.
	mustShell(t, repository, `export PYTHON="$2" SOURCE_DATE_EPOCH=1700000000
		scripts/build-wheel "$1" v1.2.0-rc.1
		umask 077; mkdir "$1/copy"
		cp -r --parents LICENSE python/* scripts/build-wheel scripts/package-version "$1/copy"
		TZ=XXX-9 "$1/copy/scripts/build-wheel" "$1/copy" v1.2.0-rc.1
		cmp "$1"/*.whl "$1"/copy/*.whl`, dir, testcluster.Python(t, "setuptools", "wheel"))
	wheel, err := zip.OpenReader(filepath.Join(dir, "objstore_rdma-1.2.0rc1-py3-none-any.whl"))
	must.Succeed(t, err)
	defer wheel.Close()
	sources := mustShell(t, repository+"/python/src", "find objstore_rdma -type f ! -path '*/__pycache__/*'")
	for name := range strings.FieldsSeq(sources) {
		if _, err := fs.Stat(wheel, name); err != nil {
			t.Error(err)
		}
	}
	expect := func(name, want string) {
		for _, file := range wheel.File {
			text, err := fs.ReadFile(wheel, file.Name)
			if err == nil && filepath.Base(file.Name) == name && strings.Contains(string(text), want) {
				return
			}
		}
		t.Errorf("the wheel has no %s with %q", name, want)
	}
	expect("objstore_rdma.pth", "_objstore_hooks")
	expect("objstore_rdma.pth", "_objstore_stats")
	expect("_objstore_stats.py", "atexit")
	expect("_objstore_hooks.py", "meta_path")
	expect("LICENSE", "Apache License")
	expect("METADATA", ": Apache-2.0\n")
}

func TestWheelVersionsFollowPEP440(t *testing.T) {
	t.Parallel()
	python := testcluster.Python(t, "setuptools")
	for version, want := range map[string]string{
		"1.2.0":                         "1.2.0",
		"1.2.0~beta.2+5.g3cc98b8.dirty": "1.2.0b2+5.g3cc98b8.dirty",
		"1.2.0~nightly.7":               "1.2.0.dev0+nightly.7",
	} {
		got := mustShell(t, repository+"/python", `OBJSTORE_VERSION=$2 "$1" setup.py --version 2>/dev/null`, python, version)
		if got != want {
			t.Errorf("%s: got %q, want %q", version, got, want)
		}
	}
}
