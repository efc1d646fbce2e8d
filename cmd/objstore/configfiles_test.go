package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestConfigChecksEveryFileThatASettingNames(t *testing.T) {
	dir := t.TempDir()
	good := filepath.Join(dir, "good")
	empty := filepath.Join(dir, "empty")
	missing := filepath.Join(dir, "no", "file")
	for path, text := range map[string]string{good: strings.Repeat("ab", 32), empty: ""} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := func(status int, name, path string, more ...string) {
		t.Helper()
		if strings.Contains(name, "VAULT") {
			more = append(more, "OBJ_KMS_VAULT_URL=http://127.0.0.1:1")
		}
		if strings.Contains(name, "OIDC") {
			more = append(more, "OBJ_CONSOLE_OIDC_PROVIDER=corp", "OBJ_CONSOLE_OIDC_CLIENT_ID=console")
		}
		if name == "OBJ_KMS_VAULT_CA_FILE" {
			more = append(more, "OBJ_KMS_VAULT_TOKEN_FILE="+good)
		}
		if code, _, errs := run(t, append(more, name+"="+path), "config"); code != status || (code != 0) != strings.Contains(errs, name+":") {
			t.Errorf("%s=%s: exit status %d: %s", name, path, code, errs)
		}
	}
	_, table, _ := run(t, nil, "config")
	names := regexp.MustCompile(`(?m)^OBJ_\w+_FILE\b`).FindAllString(table, -1)
	if !slices.Contains(names, "OBJ_KMS_KEY_FILE") {
		t.Fatalf("the settings for files are %q", names)
	}
	for _, name := range names {
		want(2, name, missing)
		want(2, name, empty)
		want(2, name, dir)
		if name != "OBJ_KMS_VAULT_CA_FILE" {
			want(0, name, good)
			want(2, name, good, "OBJSTORE_DIRS=/mnt/other "+dir)
		}
	}
	want(2, "OBJ_AUDIT_LOG", missing)
	want(2, "OBJ_AUDIT_LOG", dir)
	want(0, "OBJ_AUDIT_LOG", empty)
	want(0, "OBJ_AUDIT_LOG", filepath.Join(dir, "new"))
	if _, err := os.Stat(filepath.Join(dir, "new")); err == nil {
		t.Error("the check created the audit log")
	}
}
