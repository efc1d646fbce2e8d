package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/cluster/pki"
	"objstore/internal/test/must"
	"objstore/keys/nodekey"
)

func TestACopiedCredentialIsSealedOnlyInASealedFolder(t *testing.T) {
	const secret = "the-secret-of-root"
	saved, exported := t.TempDir(), t.TempDir()
	drive := t.TempDir()
	write := func(dir, name, text string) {
		must.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	write(saved, "credentials.json", `{"access_key": "root", "secret_key": "`+secret+`"}`)
	key, err := nodekey.New(filepath.Join(saved, "node.key"), [][32]byte{{}})
	must.Succeed(t, err)
	sealed, err := key.Seal(pki.CredentialsFile, []byte("{}"))
	must.Succeed(t, err)
	write(drive, pki.CredentialsFile, string(sealed))
	expect := func(from, to string, wantCode int, wantError string) {
		t.Helper()
		if code, _, errs := run(t, nil, "cluster", "copy-credential", from, to); code != wantCode || !strings.Contains(errs, wantError) {
			t.Fatalf("got status %d and %q, want %d and %q", code, errs, wantCode, wantError)
		}
	}
	reveals := func(dir string) bool {
		return strings.Contains(string(must.ReadFile(t, filepath.Join(dir, "credentials.json"))), secret)
	}

	expect(saved, drive, exitFailed, "OBJ_NODE_KEY_FILE")
	write(saved, "node.key", strings.Repeat("0", 64))
	expect(saved, drive, exitOK, "")
	expect(drive, exported, exitOK, "")
	if reveals(drive) || !reveals(exported) {
		t.Errorf("the secret is readable on the drive: %t; in the exported file: %t", reveals(drive), reveals(exported))
	}
	expect(saved, drive, exitFailed, "move it away")
	expect(saved, "", exitUsage, "two folders")
}
