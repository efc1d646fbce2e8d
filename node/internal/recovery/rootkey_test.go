package recovery

import (
	"path/filepath"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/parse"
	"objstore/node/internal/storage/folder"
)

func TestRecoverySavesAValidRootKeyAfterARotation(t *testing.T) {
	creds := &pki.Credentials{SealKey: pki.NewSealKey()}
	v := &cluster.View{Keys: map[string]*cluster.Credential{
		"first":    {AccessKey: "first", Secret: "first-secret", Root: true},
		"disabled": {AccessKey: "disabled", Root: true, Disabled: true, Created: 2},
		"alice":    {AccessKey: "alice", User: "alice", Created: 3},
	}}
	sealed, err := cluster.SealSecret(creds.SealKey, v.ClusterID, "second", "second-secret")
	check(t, err)
	v.Keys["second"] = &cluster.Credential{AccessKey: "second", Sealed: sealed, Root: true, Created: 1}

	for had, want := range map[string]string{"": "second", "disabled:disabled-secret": "second", "after-the-backup:its-secret": "second",
		"first:first-secret": "first", "first:a-later-secret": "second"} {
		dir := t.TempDir()
		if key, secret, ok := strings.Cut(had, ":"); ok {
			check(t, folder.WriteState(dir, folder.RootCredentialFile, folder.RootCredential{AccessKey: key, SecretKey: secret}))
		}
		p := &Plan{view: v, self: &Node{creds: creds, folders: []folder.Folder{{Dir: dir}}}}
		check(t, p.saveRootCredential("us-east-1"))
		var got folder.RootCredential
		check(t, parse.JSONFile(filepath.Join(dir, folder.RootCredentialFile), &got))
		if got.AccessKey != want || got.SecretKey != want+"-secret" {
			t.Errorf("with %q in the file: got key %q and secret %q", had, got.AccessKey, got.SecretKey)
		}
	}
}
