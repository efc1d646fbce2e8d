package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

func TestAccessCommandsTellTheTruthAfterASlip(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{nodes: 3})
	step := func(name string, f func(operator)) {
		t.Run(name, func(t *testing.T) { f(operator{cluster: c, t: t}) })
	}
	step("root key that nobody gets", rotateRootIntoNothing)
	step("user key that nobody gets", printKeyIntoNothing)
	step("right that remains", revokeWhatAGroupGives)
	step("imported expiry", importAnExpiringKey)
	step("quota without a unit", setQuotaWithoutUnit)
}

// shell runs "objstore admin LINE" in a shell, for its redirections. It checks the exit status, and
// that standard error matches want.
func (o operator) shell(status int, line, want string) {
	o.t.Helper()
	where := []string{"--dir", o.dir}
	if o.env != nil {
		where = []string{"--endpoint", o.Nodes[0].Admin}
	}
	args := append([]string{"-c", `"$0" admin ` + line + ` "$@"`, o.bin}, where...)
	cmd := exec.CommandContext(testwait.Context(o.t, patience.Limit), "/bin/sh", args...)
	var stderr strings.Builder
	cmd.Env = append(testcluster.Environ(), o.env...)
	cmd.Stderr = &stderr
	err := cmd.Run()
	if cmd.ProcessState.ExitCode() != status || !regexp.MustCompile(want).MatchString(stderr.String()) {
		o.t.Fatalf("admin %s: %v, want exit status %d and %q\n%s", line, err, status, want, &stderr)
	}
}

const silence = `^$`

// No credentials.json has the second root key, as on an operator's workstation.
func rotateRootIntoNothing(o operator) {
	remote := o.as(o.newKey("key create root"))
	before := remote.admin(0, "key list root")
	for _, redirection := range []string{">/dev/null", ">&-"} {
		remote.shell(2, "key rotate-root "+redirection, "only copy")
		if after := remote.admin(0, "key list root"); after != before {
			o.t.Fatalf("the refused rotation changed root's keys:\n%s", after)
		}
	}
	remote.shell(1, "key rotate-root >/dev/full", "still works")

	saved := filepath.Join(o.t.TempDir(), "root.env")
	remote.shell(0, "key rotate-root >"+saved, "Revoked")
	text, err := os.ReadFile(saved)
	must.Succeed(o.t, err)
	remote.env = regexp.MustCompile(`AWS_\w+=\S+`).FindAllString(string(text), -1)

	// The output is not the only copy of an imported key, or of one that a folder gets.
	must.Succeed(o.t, os.WriteFile(saved, []byte("AWS_ACCESS_KEY_ID=NEWROOT\nAWS_SECRET_ACCESS_KEY="+importedSecret), 0o600))
	remote.shell(0, "key rotate-root >/dev/null --key-file "+saved, "Revoked")
	o.shell(0, "key rotate-root >/dev/null", "Saved the new key")
	o.admin(0, "key list root", "NEWROOT")
}

func printKeyIntoNothing(o operator) {
	const advice = `key remove OBJ\w+ && objstore admin key create carol`
	o.shell(1, "user add carol --policy monitor >/dev/full", advice)
	o.shell(1, "key create carol --json >/dev/full", advice)
	o.shell(0, "key create carol >&-", advice)
	o.shell(0, "key create carol >"+filepath.Join(o.t.TempDir(), "key"), silence)
	o.shell(0, "user add keyless --policy monitor --no-key >/dev/null", silence)
}

func revokeWhatAGroupGives(o operator) {
	o.admin(0, "bucket add photos")
	o.admin(0, "kms add finance")
	const rights = " --bucket photos --access rw --policy monitor --kms-key finance"
	o.admin(0, "group add team"+rights)
	bob := o.newKey("user add bob --group team" + rights)
	o.shell(0, "user set bob --bucket photos --access read", "bob can still write to bucket photos, through group team")
	o.shell(0, "user set bob --remove-bucket photos", "bob can still use bucket photos, through group team")
	o.put(200, bob, "photos")
	o.shell(0, "policy detach MONITOR --user bob", "bob still has policy MONITOR, through group team")
	o.shell(0, "user set bob --remove-kms-key finance", "bob can still name master key finance, through group team")

	o.shell(0, "group set team --bucket photos --policy read-only", silence)
	o.shell(0, "user set bob --bucket photos", silence)
	o.shell(0, "user set bob --remove-bucket photos", "through group team, policy read-only of group team")
	o.shell(0, "user set bob --remove-group team --bucket photos --policy read-write", "write to bucket photos, through policy read-write")
	o.shell(0, "user set bob --remove-bucket photos --remove-policy read-write", silence)
	o.put(403, bob, "photos")
}

func importAnExpiringKey(o operator) {
	o.admin(0, "user add dave --no-key")
	for _, format := range []string{"", " --json"} {
		saved := o.admin(0, "key create dave --expires 2999-01-02"+format)
		id := regexp.MustCompile(`OBJ\w{17}`).FindString(saved)
		for flag, want := range map[string]string{"": "2999-01-02", "--expires never": "never", "--expires 2998-01-02": "2998-01-02"} {
			o.admin(0, "key remove "+id)
			o.input(saved).admin(0, "key create dave --key-file - "+flag)
			o.admin(0, "key list dave", id+` +dave +enabled +\S+ +`+want)
		}
		o.admin(0, "key remove "+id)
		o.input(strings.ReplaceAll(saved, "2999-", "2001-")).admin(2, "key create dave --key-file -", "expired.*--expires")
	}
}

func setQuotaWithoutUnit(o operator) {
	o.shell(0, "bucket add tiny --quota 500", "only 500 bytes")
	o.shell(0, "bucket quota tiny 500", "only 500 bytes")
	o.shell(0, "bucket quota tiny 500GiB", silence)
	o.put(200, o.newKey("user add frank --bucket tiny --access rw"), "tiny")
	o.shell(0, "bucket quota tiny 5", "holds 5 bytes already")
	o.shell(0, "bucket quota tiny 1MB", silence)
	o.shell(0, "bucket quota tiny none", silence)
	o.shell(0, "user add erin --no-key --policy own-buckets --bucket-quota 500", "only 500 bytes")
	o.shell(0, "user set erin --bucket-quota 50", "only 50 bytes")
}
