package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestANameThatEndsInASlashNeverBecomesAFile(t *testing.T) {
	_, cluster := adminServer(t, nil)
	key := filepath.Join(t.TempDir(), "key")
	if code, _, errs := run(t, nil, "admin", "backup", "keygen", key); code != 0 {
		t.Fatal(errs)
	}
	for _, command := range [][]string{
		{"admin", "diagnose", "--no-speedtest", "--dir", cluster},
		{"admin", "backup", "--key-file", key, "--dir", cluster},
		{"admin", "backup", "keygen"},
	} {
		dir := t.TempDir()
		code, _, errs := run(t, nil, append(command, dir+"/reports/ ")...)
		if code != exitUsage || !strings.Contains(errs, "there is no such folder") {
			t.Errorf("%v: status %d: %s", command, code, errs)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
			t.Errorf("%v wrote %v: %v", command, files, err)
		}
	}
}
