package install

import (
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/testenv"
)

func TestUninstallSaysWhenItFindsNothing(t *testing.T) {
	dir := t.TempDir()
	const uninstall = `make -s uninstall DESTDIR="$1" PREFIX=/opt/s3`
	mustShell(t, dir, "mkdir -p opt/s3/bin; touch opt/s3/bin/objstore")
	if out := mustShell(t, repository, uninstall, dir); out != "removed "+filepath.Join(dir, "opt/s3/bin/objstore") {
		t.Errorf("with an installation: %s", out)
	}
	if out := mustShell(t, repository, uninstall, dir); !strings.Contains(out, "nothing to remove in "+filepath.Join(dir, "opt/s3")) {
		t.Errorf("without an installation: %q", out)
	}
}

// The programs are empty files, so that nothing is built.
func TestTheManualAndThePlaybooksAreInstalledWhole(t *testing.T) {
	dir := t.TempDir()
	mustShell(t, repository, `mkdir "$1/tree"; cp -r deploy docs README.md CHANGELOG.md LICENSE "$1/tree"; cd "$1/tree"
		mkdir -p bin/completions deploy/ansible/roles/a/b deploy/ansible/secrets
		deploy/install --sources | grep ^bin/ | xargs touch
		echo text >'deploy/ansible/roles/a/b/two words.yml'; install /dev/null deploy/ansible/roles/a/script
		echo secret >deploy/ansible/secrets/ca.key`, dir)
	const run = `DESTDIR=staged PREFIX=/opt tree/deploy/install $1`
	mustShell(t, dir, run)
	mustShell(t, dir, run) // an upgrade finds the links in place
	mustShell(t, dir, `cd staged/opt/share/doc/objstore
		test ! -e deploy/ansible/secrets; rm -r "$1/tree/deploy/ansible/secrets"
		for path in README.md CHANGELOG.md LICENSE docs deploy/ansible deploy/prometheus; do diff -r -x '.*' "$1/tree/$path" $path; done
		test -x deploy/ansible/roles/a/script -a ! -x README.md
		touch deploy/ansible/my-inventory`, dir)

	mustShell(t, dir, run, "--uninstall")
	left := mustShell(t, dir, `cd staged/opt/share; find . -path '*objstore*' | sort`)
	if want := "./objstore\n./objstore/ansible\n./objstore/ansible/my-inventory"; left != want {
		t.Errorf("uninstalling left\n%s\nwant only the operator's file:\n%s", left, want)
	}
}

// The compiler is false, so each run stops at its first build.
func TestDistAcceptsTheUsualNamesOfArchitectures(t *testing.T) {
	testenv.RequireE2E(t)
	for arches, want := range map[string]string{
		"x86_64":        "building objstore 1.0.0 for amd64",
		"aarch64,amd64": "building objstore 1.0.0 for arm64",
		"amd64 arm":     "unknown architecture 'arm'; use amd64 or arm64",
	} {
		out, err := shell(t.Context(), t.TempDir(), `mkdir scripts; cp "$1/dist" "$1/package-version" scripts
			ln -s /bin/true scripts/go-tool; GO=false scripts/dist out v1.0.0 $2`, filepath.Dir(versionScript(t)), arches)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: got %q, %v; want %q", arches, out, err, want)
		}
	}
}
