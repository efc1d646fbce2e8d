package install

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testenv"
)

func versionScript(t *testing.T) string {
	t.Helper()
	testenv.RequireE2E(t)
	script, err := filepath.Abs(filepath.Join(repository, "scripts", "package-version"))
	must.Succeed(t, err)
	return script
}

// gitHistory defines the shell function commit, and isolates git from the user's configuration.
const gitHistory = `export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_SYSTEM=/dev/null
	commit() { echo >>file; git add file; git -c user.name=test -c user.email=test@example.net commit -qm change; }
`

func TestVersionsAscendForDpkgAndRPM(t *testing.T) {
	requirePrograms(t, "dpkg", "rpm")
	script := versionScript(t)
	dir := t.TempDir()
	previous := "0"
	for _, step := range []struct{ change, want string }{
		{"git init -q; commit", `0\.0\.0\+1\.g\w{7}`},
		{"for i in 2 3 4 5 6 7 8 9; do commit; done", `0\.0\.0\+9\.g\w{7}`},
		{"echo >>file", `0\.0\.0\+9\.g\w{7}\.dirty`},
		{"commit; git tag nightly", `0\.0\.0\+10\.g\w{7}`},
		{"commit; git tag v0.1.0-rc-1", `0\.1\.0~rc\.1`},
		{"commit", `0\.1\.0~rc\.1\+1\.g\w{7}`},
		{"commit; git tag v0.1.0-rc.2", `0\.1\.0~rc\.2`},
		{"commit; git tag v0.1.0", `0\.1\.0`},
		{"echo >>file", `0\.1\.0\+0\.g\w{7}\.dirty`},
		{"commit; commit", `0\.1\.0\+2\.g\w{7}`},
		{"commit; git tag v0.1.1", `0\.1\.1`},
	} {
		version := mustShell(t, dir, gitHistory+step.change+`; "$1"`, script)
		if !regexp.MustCompile("^" + step.want + "$").MatchString(version) {
			t.Fatalf("after %q: got %q, want %s", step.change, version, step.want)
		}
		mustShell(t, dir, `dpkg --validate-version $2; dpkg --compare-versions $1-1 lt $2-1
			test "$(rpm --eval "%{lua:print(rpm.vercmp('$1', '$2'))}")" = -1`, previous, version)
		previous = version
	}
}

func TestAVersionThatCannotBeOrderedIsRefused(t *testing.T) {
	for command, want := range map[string]string{
		`"$1" 3cc98b8`:                           "not a version such as v1.2.0",
		`"$1" v1.2`:                              "not a version such as v1.2.0",
		`GIT_CEILING_DIRECTORIES=${PWD%/*} "$1"`: "make dist VERSION=",
		`git init -q; commit; commit; git clone -q --depth 1 "file://$PWD" shallow; cd shallow; "$1"`: "git fetch --unshallow",
	} {
		if out, err := shell(t.Context(), t.TempDir(), gitHistory+command, versionScript(t)); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: got %q, %v; want a failure with %q", command, out, err, want)
		}
	}
}
