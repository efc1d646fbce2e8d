package compat

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
)

// minioSecret is the secret of every access key in MinIO's archive, and of addedKey.
const minioSecret = "the-imported-secret"

// Access keys of the imported user carol, besides her own.
const (
	earlyAccount = "revoked-early" // MinIO has revoked it before the release's second import.
	lateAccount  = "revoked-late"  // MinIO revokes it before continueImport.
	addedKey     = "added-here"    // MinIO never had it.
)

// minioArchive writes a file as mc admin cluster iam export does, without the revoked service
// accounts. The frozen identities depend on this function.
func minioArchive(t *testing.T, revoked []string) (path string) {
	type table = map[string]any
	user := func(status string) table { return table{"secretKey": minioSecret, "status": status} }
	account := func(status string) table {
		return table{"secretKey": minioSecret, "status": status, "parent": "carol", "claims": table{"sa-policy": "inherited-policy"}}
	}
	accounts := table{earlyAccount: account("on"), lateAccount: account("on"), "switched-off": account("off")}
	for _, name := range revoked {
		delete(accounts, name)
	}
	var archive bytes.Buffer
	files := zip.NewWriter(&archive)
	for name, content := range (table{
		"policies": table{
			"read-public": json.RawMessage(allowGet("", "public")),
			"read-home":   json.RawMessage(allowGet("", "home/${aws:username}")),
		},
		"users":            table{"carol": user("enabled"), "dave": user("enabled"), "erin": user("disabled")},
		"groups":           table{"staff": table{"status": "enabled", "members": []string{"dave", "erin"}}},
		"svcaccts":         accounts,
		"user_mappings":    table{"carol": table{"policy": "read-home"}},
		"group_mappings":   table{"staff": table{"policy": "read-public"}},
		"stsuser_mappings": table{},
	}) {
		file, err := files.Create("iam-assets/" + name + ".json")
		must.Succeed(t, err)
		must.Succeed(t, json.NewEncoder(file).Encode(content))
	}
	must.Succeed(t, files.Close())
	path = filepath.Join(t.TempDir(), "iam.zip")
	must.Succeed(t, os.WriteFile(path, archive.Bytes(), 0o600))
	return path
}

// migrateIdentities has the node's binary import MinIO's archive, and returns the number of changes.
// The second site stands in for MinIO, of which the import needs only an address. Exit status 3 says
// that something was left alone, as addedKey is.
func (f *level5) migrateIdentities(t *testing.T, via *node, r *receivers) (changes int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), via.Binary, "migrate", r.siteURL, "--iam", minioArchive(t, f.Revoked),
		"--exclude", sourceBucket, "--endpoint", via.S3(), "--admin-endpoint", via.Admin(), "--json")
	cmd.Env = []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey,
		"SOURCE_ACCESS_KEY_ID=" + accessKey, "SOURCE_SECRET_ACCESS_KEY=" + secretKey}
	var messages bytes.Buffer
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil && cmd.ProcessState.ExitCode() != 3 {
		t.Fatalf("migrate through %s (%s): %v\n%s%s", via.Name, via.version, err, out, &messages)
	}
	var report struct{ Identities struct{ Changes int } }
	must.Succeed(t, json.Unmarshal(out, &report))
	return report.Identities.Changes
}

// importIdentities has the node's binary import two archives of MinIO, and the frozen backup of
// release 0.2. Only the import of a backup creates a key that is disabled from the start.
func (f *level5) importIdentities(m manifest, via *node, r *receivers) {
	t := r.t
	w := m.writer(t, via, historyBucket)
	for _, key := range []string{"public", "home/carol", "old/changed"} {
		w.put(key, 100)
	}
	f.migrateIdentities(t, via, r)
	f.Revoked = append(f.Revoked, earlyAccount)
	f.migrateIdentities(t, via, r)
	_, err := via.admin.CreateKey(t.Context(), "carol", admin.KeyRequest{AccessKey: addedKey, Secret: minioSecret})
	must.Succeed(t, err)

	from, _, features := unpackMoving(t)
	_, err = via.Run(t.Context(), slices.Concat([]string{"admin"}, from.importCommand(),
		[]string{"--accept-bucket", historyBucket, "--dir", via.Dirs[0]})...)
	must.Succeed(t, err)
	f.Keys = features.Keys
	f.Identities = storedIdentities(t, via)
}

// continueImport needs the records of the earlier imports. With them, the same archive changes nothing,
// and the next one disables the key that it lacks, but not the key that was added here.
func (f *level5) continueImport(t *testing.T, via *node, r *receivers) {
	t.Helper()
	if changes := f.migrateIdentities(t, via, r); changes != 0 {
		t.Fatalf("repeating the import made %d changes", changes)
	}
	f.verifyImportedAccess(t, via) // The keys of disabled users were written again, so their times differ.
	f.Revoked = append(f.Revoked, lateAccount)
	if changes := f.migrateIdentities(t, via, r); changes == 0 {
		t.Fatal("the next archive made no changes")
	}
	f.Identities = storedIdentities(t, via)
	f.verifyImportedAccess(t, via)
}

func (f *level5) verifyImportedAccess(t *testing.T, via *node) {
	t.Helper()
	const denied, disabled = "AccessDenied", "InvalidAccessKeyId"
	for _, want := range []struct{ who, key, code string }{
		{"carol", "home/carol", ""},
		{"carol", "public", denied},
		{earlyAccount, "home/carol", ""},
		{lateAccount, "home/carol", ""},
		{addedKey, "home/carol", ""},
		{"switched-off", "home/carol", disabled},
		{"dave", "public", ""},
		{"dave", "home/carol", denied},
		{"erin", "public", disabled},
		{"ann", "old/changed", ""},
		{"ann", "public", denied},
		{"bob", "old/changed", disabled},
		{"disabled", "old/changed", disabled},
	} {
		if slices.Contains(f.Revoked, want.who) {
			want.code = disabled
		}
		key, ok := f.Keys[want.who]
		if !ok {
			key = admin.Key{AccessKey: want.who, Secret: minioSecret}
		}
		out, err := via.s3.GetObject(t.Context(), &s3.GetObjectInput{Bucket: new(historyBucket), Key: &want.key},
			signedBy(key.AccessKey, key.Secret))
		if err == nil {
			must.Succeed(t, out.Body.Close())
		}
		if errorCode(err) != want.code || (err == nil) != (want.code == "") {
			t.Fatalf("%+v through %s (%s): got %v", want, via.Name, via.version, err)
		}
	}
}

// enableImportedKeys shows that the disabled keys have kept their secrets.
func (f *level5) enableImportedKeys(t *testing.T, via *node) {
	t.Helper()
	for object, key := range map[string]admin.Key{
		"old/changed": f.Keys["disabled"],
		"home/carol":  {AccessKey: earlyAccount, Secret: minioSecret},
	} {
		must.Succeed(t, via.admin.SetKeyDisabled(t.Context(), key.AccessKey, false))
		_, err := via.s3.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: new(historyBucket), Key: &object},
			signedBy(key.AccessKey, key.Secret))
		must.Succeed(t, err)
	}
}
