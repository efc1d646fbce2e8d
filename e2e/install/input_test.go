package install

import (
	"path/filepath"
	"strings"
	"testing"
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

// The compiler is false, so each run stops at its first build.
func TestDistAcceptsTheUsualNamesOfArchitectures(t *testing.T) {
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
