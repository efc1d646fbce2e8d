package migrate

import (
	"encoding/json"
	"strings"

	"github.com/minio/minio-go/v7"

	"objstore/admin"
)

func policiesByHand(r *rig) {
	t := r.T
	// administer runs objstore admin, requires a text in its output, and returns its standard output.
	administer := func(status int, line, input, want string) string {
		t.Helper()
		cmd := r.command(r.cluster.Binary, append(strings.Fields("admin "+line), "--dir", r.cluster.Dir)...)
		cmd.Stdin = strings.NewReader(input)
		out, errs := r.Exec(status, cmd)
		if !strings.Contains(out+errs, want) {
			t.Errorf("%s printed no %q:\n%s%s", line, want, out, errs)
		}
		return out
	}
	administer(0, "policy put consoleAdmin -", r.mc("admin", "policy", "info", "old", "consoleAdmin"), `"kms:*" is for another product`)
	administer(0, "policy put diagnostics -", r.mc("admin", "policy", "info", "old", "diagnostics"), "policy monitor")
	administer(0, "policy put readonly -", r.mc("admin", "policy", "info", "--json", "old", "readonly"), "Stored")

	const list, fix = `"Action":"s3:ListBucket","Resource":"arn:aws:s3:::data/*"}}`, `did you mean "arn:aws:s3:::data"?`
	administer(2, "policy put lister -", `{"Statement":{"Effect":"Deny",`+list, fix)
	administer(0, "policy put lister -", `{"Statement":{"Effect":"Allow",`+list, fix)
	if out := administer(0, "policy show lister", "", fix); !json.Valid([]byte(out)) {
		t.Errorf("the warning is part of the document: %s", out)
	}
	r.mc("mb", "--with-versioning", "new/data")
	r.Check(r.new.SetBucketPolicy(t.Context(), "data", `{"Statement":{"Effect":"Allow","Principal":"*",`+list))
	administer(0, "bucket show data", "", fix)
	if out := administer(0, "info", "", "objstore admin policy show lister"); !strings.Contains(out, "objstore admin bucket show data") {
		t.Errorf("the status does not name the bucket:\n%s", out)
	}

	versions := map[string]string{}
	for _, body := range []string{"old", "new"} {
		put, err := r.new.PutObject(t.Context(), "data", "key", strings.NewReader(body), 3, minio.PutObjectOptions{})
		r.Check(err)
		versions[body] = put.VersionID
	}
	administer(0, "user add reader --policy readonly", "", "reader")
	var key admin.Key
	r.Check(json.Unmarshal([]byte(administer(0, "key create reader --json", "", "reader")), &key))
	r.new = r.Connect(r.new.URL, key.AccessKey, key.Secret)
	r.mc("cp", "new/data/key", "copy")
	if got := r.mc("cat", "new/data/key", "copy"); got != "newnew" {
		t.Errorf("mc read %q", got)
	}
	r.Exec(1, r.command(r.Tool("mc"), "cat", "--version-id", versions["old"], "new/data/key"))
}
