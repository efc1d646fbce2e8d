package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cmd/objstore/devcluster"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
)

func TestAccessCommandsRefuseMistakesBeforeAnyRequest(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("sent %s", r.URL) }))
	defer server.Close()
	for line, want := range map[string]string{
		"user add":                              "takes NAME",
		"user add alice topsecret":              "takes NAME",
		"user add alice --access read":          "needs --bucket",
		"user add a --bucket b --access write":  "use one of read, read-write",
		"user add a --rdma-networks 10.0.0/8":   "invalid network",
		"user add a --access ro --access rw":    "one level",
		"user set alice":                        "nothing to change",
		"key create alice --expires 2001-01-01": "in the past",
		"key create alice --expires soon":       "such as 30d",
		"key remove MYKEY":                      "signed with that key",
		"key disable MYKEY":                     "signed with that key",
		"policy attach p":                       "either --user or --group",
		"provider put p":                        "give --issuer",
		"role put r --provider p --user u":      "at least one",
		"role put r --service-account trainer":  "namespace/name",
		"role put r --claim=":                   "name=value",
		"role put r --max-session 1d":           "12h",
		"bucket quota photos 0":                 "or none",
	} {
		code, _, errs := run(t, []string{"AWS_ACCESS_KEY_ID=MYKEY", "AWS_SECRET_ACCESS_KEY=secret"}, strings.Fields("admin "+line+" --endpoint "+server.URL)...)
		if code != exitUsage || !strings.Contains(errs, want) || strings.Contains(errs, "topsecret") {
			t.Errorf("%s: exit status %d, %q; want %q", line, code, errs, want)
		}
	}
}

func TestRotationKeepsTheOldKeyUntilTheNewOneWorksAndIsSaved(t *testing.T) {
	for _, fault := range []string{"none", "new key refused", "cannot save"} {
		t.Run(fault, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "credentials.json")
			if err := os.WriteFile(file, []byte(`{"access_key":"OLD","secret_key":"old-secret"}`), 0o600); err != nil {
				t.Fatal(err)
			}
			revoked := make(chan struct{}, 1)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Method == http.MethodDelete:
					revoked <- struct{}{}
				case strings.Contains(r.Header.Get("Authorization"), "=NEW/") && fault == "new key refused":
					w.WriteHeader(http.StatusForbidden)
				case r.Method == http.MethodPost && fault == "cannot save":
					_ = os.Remove(file) // the test fails if it stays
				}
				_ = json.NewEncoder(w).Encode(admin.Key{AccessKey: "NEW", Secret: "new-secret", User: "root"})
			}))
			defer server.Close()
			code, out, errs := run(t, nil, "admin", "key", "rotate-root", "--dir", dir, "--endpoint", server.URL)
			saved, _ := devcluster.ReadCredentials(dir)
			if ok := fault == "none"; (code == exitOK) != ok || (len(revoked) == 1) != ok || (saved.AccessKey == "NEW") != ok || !strings.Contains(out, "new-secret") {
				t.Errorf("exit status %d, revoked %d, saved %s\n%s%s", code, len(revoked), saved.AccessKey, out, errs)
			}
		})
	}
}

func TestExpiryIsADurationOrADate(t *testing.T) {
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{"30d": "2030-01-31T12:00:00Z", " 2 Weeks": "2030-01-15T12:00:00Z", "2031-02-03": "2031-02-03T00:00:00Z",
		"2031-02-03t04:00:00+02:00": "2031-02-03T02:00:00Z", "Never": "0001-01-01T00:00:00Z", "0s": "", "-1h": "", "30": "", "03/02/2031": "", "0001-01-01": ""} {
		got, err := parse.Expiry(text, now)
		if (err != nil) != (want == "") || (err == nil && got.Format(time.RFC3339) != want) {
			t.Errorf("%q: got %s, %v; want %q", text, got, err, want)
		}
	}
}

func TestKeyFilesInEachUsualForm(t *testing.T) {
	for text, valid := range map[string]bool{
		`{"access_key": "AK", "secret_key": "hidden=", "region": "x"}`:                  true,
		"# note\nexport AWS_ACCESS_KEY_ID=AK\nexport AWS_SECRET_ACCESS_KEY='hidden='\n": true,
		"[default]\naws_access_key_id = AK\naws_secret_access_key = \"hidden=\"":        true,
		"aws_access_key_id=AK\naws_secret_access_key=hidden=\naws_access_key_id=B":      false,
		`{"access_key": "AK", "secret_key": hidden}`:                                    false,
		"hidden=": false,
	} {
		key, err := readKeyFile(text)
		if (valid && (key.accessKey != "AK" || key.secret != "hidden=")) || (!valid && (err == nil || strings.Contains(err.Error(), "hidden"))) {
			t.Errorf("%q: got %+v, %v", text, key, err)
		}
	}
}

func FuzzAccessInput(f *testing.F) {
	for _, seed := range []string{"30d", "2030-01-01", "it's", `{"access_key":"a"}`, "10.0.0.1,fd00::/8", "5 GiB", "ml/trainer"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if subject, err := readServiceAccount(text); err == nil && strings.Count(subject, ":") != 3 {
			t.Errorf("%q is the subject %q", text, subject)
		}
		if when, err := parse.Expiry(text, time.Now()); err == nil && when.IsZero() && !strings.EqualFold(parse.Trim(text), "never") {
			t.Errorf("%q never expires", text)
		}
		if list, err := readRDMANetworks(text); err == nil && len(*list) == 0 && !strings.EqualFold(parse.Trim(text), "any") {
			t.Errorf("%q allows any network", text)
		}
		if bytes, _ := readQuota(text); bytes < 0 {
			t.Errorf("%q is a negative quota", text)
		}
		if key, err := readKeyFile(text); err == nil && (key.accessKey == "" || key.secret == "") {
			t.Errorf("%q is half a key", text)
		}
		if text != "" && !strings.Contains(text, "\n") {
			if key, err := readKeyFile(fmt.Sprintf("AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=%s\n", shellword.Quote(text))); key.secret != text {
				t.Errorf("the printed secret %q is read as %q: %v", text, key.secret, err)
			}
		}
	})
}

// The paths of drives are those of every node, so on this machine they may belong to another cluster.
func TestRotationChangesExactlyTheFilesThatHaveTheOldKey(t *testing.T) {
	dev, foreign := t.TempDir(), t.TempDir()
	drive := filepath.Join(dev, "n1", "d1")
	if err := errors.Join(os.MkdirAll(drive, 0o700), os.WriteFile(filepath.Join(dev, "layout.json"), []byte("{}"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for dir, secret := range map[string]string{dev: "old-secret", drive: "old-secret", foreign: "other-secret"} {
		if err := os.WriteFile(filepath.Join(dir, "credentials.json"), fmt.Appendf(nil, `{"access_key":"admin","secret_key":%q}`, secret), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = admin.Key{AccessKey: "NEW", Secret: "new-secret", User: "root"}
		if r.URL.Path == "/v1/info" {
			answer = admin.Info{Drives: []admin.DriveInfo{{Path: drive}, {Path: foreign}}}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	defer server.Close()
	t.Chdir(dev)
	if code, _, errs := run(t, nil, "admin", "key", "rotate-root", "--dir", "n1/d1", "--endpoint", server.URL); code != exitOK || strings.Count(errs, "Saved") != 2 {
		t.Errorf("exit status %d:\n%s", code, errs)
	}
	for dir, want := range map[string]string{dev: "new-secret", drive: "new-secret", foreign: "other-secret"} {
		if saved, err := devcluster.ReadCredentials(dir); err != nil || saved.SecretKey != want {
			t.Errorf("%s has %+v, want %s: %v", dir, saved, want, err)
		}
	}
}

// A shell often still has the token of another session when a permanent key is pasted into it.
func TestASessionTokenIsUsedOnlyWithATemporaryKey(t *testing.T) {
	tokens := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens <- r.Header.Get("X-Amz-Security-Token")
		_, _ = fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	environ := func(key string) []string {
		return []string{"AWS_ACCESS_KEY_ID=" + key, "AWS_SECRET_ACCESS_KEY=secret", "AWS_SESSION_TOKEN=token"}
	}
	for key, want := range map[string]string{"ASIATEMPORARY": "token", "OBJPERMANENT": ""} {
		if code, _, errs := run(t, environ(key), "admin", "user", "list", "--endpoint", server.URL); code != exitOK {
			t.Fatal(errs)
		}
		if got := <-tokens; got != want {
			t.Errorf("%s was sent with the token %q", key, got)
		}
	}
}
