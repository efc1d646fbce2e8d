package cluster

import (
	"strings"
	"testing"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

func TestWideAccessKeysNeedLevel3(t *testing.T) {
	d := formed(t, 1, 1)
	check := func(key string, want oerr.Kind) {
		t.Helper()
		err := d.s.View().CheckAccessKey(key)
		change := IAMChange{Name: RootName, Key: &NewKey{AccessKey: key, Sealed: "sealed"}}
		res := d.s.addKey(&Command{IAM: &change}, "")
		if !oerr.Is(err, want) || !oerr.Is(res.Err(), oerr.InvalidArgument) {
			t.Errorf("%q: the proposer says %v, and apply %v", key, err, res.Err())
		}
	}
	const wide = "corp:svc+backup@example.com"
	d.ok(Command{Op: OpRaiseFormat, Format: format.WideAccessKeys - 1})
	check(wide, oerr.InvalidArgument)
	d.ok(Command{Op: OpRaiseFormat, Format: format.WideAccessKeys})
	d.ok(Command{Op: OpCreateKey, IAM: &IAMChange{Name: RootName, Key: &NewKey{AccessKey: wide, Sealed: "sealed"}}})
	for _, key := range []string{"a@", "a,b", "a b", "a/b", "a$b", "a\nb", strings.Repeat("@", 129)} {
		check(key, oerr.InvalidArgument)
	}
}

func TestASecretMayBeAPassphrase(t *testing.T) {
	for secret, valid := range map[string]bool{"12345678": true, "pass wörd": true, "1234567": false,
		"password ": false, "pass\nword": false, "pass\xffword": false, strings.Repeat("x", maxSecret+1): false} {
		if err := CheckSecret(secret); (err == nil) != valid {
			t.Errorf("%q: %v", secret, err)
		}
	}
}
