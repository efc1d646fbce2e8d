package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMigrateFindsItsSourceAndNeverPrintsTheSecret(t *testing.T) {
	dir := t.TempDir()
	config := `{"version":"10","aliases":{"saved":{"url":"https://h","accessKey":"a","secretKey":"SECRET"}}}`
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	keys := "SOURCE_ACCESS_KEY_ID=k SOURCE_SECRET_ACCESS_KEY=s"
	for _, c := range []struct{ source, environ, want string }{
		{"saved/photos/", "", "https://h a SECRET  photos"},
		{"old", "MC_HOST_old=http://me@corp:s/+@x:token@h:1", "http://h:1 me@corp s/+@x token \n"},
		{"https://h/photos", keys, "https://h k s  photos"},
		{"h", keys, "http://h:9000 k s  \n"},
		{"typo", "", "no credentials"},
		{"saved/photos/2026", "", "SECRET  photos/2026"},
		{"saved/mail/a@b", "", "mail/a@b"},
		{"s3://photos", keys, "names no store"},
		{"http://a:x/hunter2@h", "", "command line"},
		{"http://a:hunter2@h", "", "command line"},
		{"old", "MC_HOST_old=a:hunter2@h", "must have the form"},
	} {
		s, path, err := resolveSource(env{environ: append(strings.Fields(c.environ), "MC_CONFIG_DIR="+dir)}, c.source, false)
		got := fmt.Sprintln(s.URL, s.AccessKey, s.SecretKey, s.SessionToken, path)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %q, want %q", c.source, got, c.want)
		}
	}
}

func FuzzMigrateSource(f *testing.F) {
	f.Add("old/b", "http://a:b@h")
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, source, alias string) {
		s, _, err := resolveSource(env{environ: []string{"HOME=" + dir, "MC_HOST_old=" + alias}}, source, false)
		if err == nil && (s.SecretKey == "" || strings.Contains(s.URL, "@")) {
			t.Errorf("accepted %+v", s)
		}
	})
}
