package main

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/edge/certpin"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testport"
)

// writeTree writes files below the current folder.
func writeTree(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheKeyAndTheEndpointComeFromTheFirstSourceThatHasThem(t *testing.T) {
	t.Chdir(t.TempDir())
	const root = `{"access_key": "root", "secret_key": "secret"}`
	writeTree(t, map[string]string{
		"first.env":                `OBJSTORE_DIRS="unmounted damaged n1"`,
		"second.env":               "OBJSTORE_DIRS=n2",
		"damaged/credentials.json": "{",
		"damaged/endpoints.json":   `{"s3": "http://stale", "admin": "http://stale"}`,
		"n1/credentials.json":      root,
		"n1/endpoints.json":        `{"s3": "http://n1:9000", "admin": "http://n1:9001"}`,
		"n2/endpoints.json":        `{"s3": "http://n2:9000", "admin": "http://n2:9001"}`,
		"copy/credentials.json":    root,
		"staging/.aws/config":      "[default]\nadmin_endpoint_url=http://s:2\naws_access_key_id=S\naws_secret_access_key=s",
		"broken/.aws/config":       "no section",
		"home/.aws/credentials":    "[default]\naws_access_key_id=D\naws_secret_access_key=s\n[p]\naws_access_key_id=P\naws_secret_access_key=s",
		"home/.aws/config": "[profile p]\nendpoint_url=http://p:1\nadmin_endpoint_url=http://p:2\n[profile empty]\nregion=r\n" +
			"[profile role]\nrole_arn=r\n[profile web]\nrole_arn=r\nweb_identity_token_file=f",
	})
	const (
		onFirst, onSecond = "OBJSTORE_ENV_FILE=first.env ", "OBJSTORE_ENV_FILE=second.env "
		keys, home        = "AWS_ACCESS_KEY_ID=E AWS_SECRET_ACCESS_KEY=s ", "HOME=home "
		remote            = "OBJSTORE_ADMIN_ENDPOINT=v,w "
	)
	for _, c := range []struct{ environ, dir, endpoint, admin, s3 string }{
		{admin: "no credentials", s3: "no credentials"},
		{environ: onFirst, admin: "root [http://n1:9001]", s3: "root [http://n1:9000]"},
		{environ: onSecond + "OBJSTORE_DIRS=n1", admin: "root [http://n1:9001]", s3: "root [http://n1:9000]"},
		{environ: onFirst + home, admin: "root [http://n1:9001]", s3: "D [http://n1:9000]"},
		{environ: onFirst + "HOME=broken", admin: "root [http://n1:9001]", s3: "line 1"},
		{environ: onFirst + keys, admin: "E [http://n1:9001]", s3: "E [http://n1:9000]"},
		{environ: onFirst + home + "AWS_PROFILE=p", admin: "P [http://p:2]", s3: "P [http://p:1]"},
		{environ: onFirst + "AWS_ENDPOINT_URL=http://e", admin: "root [http://n1:9001]", s3: "no credentials"},
		{environ: onFirst, endpoint: "http://f", admin: "no credentials", s3: "no credentials"},
		{environ: onFirst + remote, admin: "no credentials", s3: "root [http://n1:9000]"},
		{environ: onFirst + "HOME=staging", admin: "S [http://s:2]", s3: "S [http://n1:9000]"},
		{environ: onFirst + home, endpoint: "http://f", admin: "D [http://f]", s3: "D [http://f]"},

		// Whoever names an identity never acts as root by mistake.
		{environ: onFirst + home + "AWS_PROFILE=empty", admin: "no credentials", s3: "no credentials"},
		{environ: onFirst + home + "AWS_PROFILE=typo", admin: "no profile", s3: "no profile"},
		{environ: onFirst + home + "AWS_PROFILE=role", admin: "--format env", s3: "--credential-process"},
		{environ: onFirst + home + "AWS_PROFILE=web", admin: "web identity", s3: "web identity"},
		{environ: onFirst + "AWS_WEB_IDENTITY_TOKEN_FILE=f", admin: "web identity", s3: "web identity"},
		{environ: onFirst + "AWS_SHARED_CREDENTIALS_FILE=typo", admin: "no credentials", s3: "no credentials"},
		{environ: onFirst + "AWS_ACCESS_KEY_ID=E", admin: "no credentials", s3: "no credentials"},
		{environ: onFirst + "AWS_SECRET_ACCESS_KEY=s", admin: "no credentials", s3: "no credentials"},

		{environ: onSecond, admin: "n2 has no credentials.json", s3: "n2 has no credentials.json"},
		{environ: onSecond + home, admin: "D [http://n2:9001]", s3: "D [http://n2:9000]"},
		{environ: keys + remote, dir: "n2", admin: "E [http://n2:9001]", s3: "E [http://n2:9000]"},
		{environ: keys + remote + "HOME=broken", dir: "n1", admin: "root [http://n1:9001]", s3: "root [http://n1:9000]"},
		{environ: keys, dir: "damaged", admin: "credentials.json", s3: "credentials.json"},
		{environ: onFirst + keys, dir: "unmounted", admin: "unmounted has no", s3: "unmounted has no"},
		{environ: remote, dir: "copy", admin: "root [http://v:9001 http://w:9001]", s3: "root [" + defaultS3},
		{environ: home + remote, admin: "D [http://v:9001 http://w:9001]", s3: "D [" + defaultS3},
		{environ: keys + remote, endpoint: "http://f", admin: "E [http://f]", s3: "E [http://f]"},
		{environ: keys + home + "AWS_PROFILE=p", admin: "E [http://p:2]", s3: "E [http://p:1]"},
		{environ: keys + home + "AWS_PROFILE=typo", admin: "E [" + defaultAdmin, s3: "E [" + defaultS3},
		{environ: keys + "OBJSTORE_ADMIN_ENDPOINT=v/path", admin: "OBJSTORE_ADMIN_ENDPOINT: invalid", s3: "E [" + defaultS3},
		{environ: "OBJSTORE_ENV_FILE=typo.env", admin: "typo.env", s3: "typo.env"},
	} {
		for port, want := range map[string]string{adminPort: c.admin, "S3": c.s3} {
			r, err := (&access{port: port, dir: c.dir, endpoint: c.endpoint}).resolve(env{environ: strings.Fields(c.environ)})
			got := fmt.Sprint(r.accessKey, " ", map[string][]string{adminPort: r.admin, "S3": r.s3}[port])
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, want) {
				t.Errorf("%s port with %q, --dir %q, --endpoint %q: got %q, want %q", port, c.environ, c.dir, c.endpoint, got, want)
			}
		}
	}
}

func TestTheLocalNodeIsVerifiedByTheCertificateThatItRecords(t *testing.T) {
	t.Chdir(t.TempDir())
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"token": "t"}`) }))
	defer s.Close()
	other := testcluster.NewCertificate(t, "127.0.0.1")
	writeTree(t, map[string]string{
		"n1/credentials.json": `{"access_key": "root", "secret_key": "secret"}`,
		"cert.pem":            string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})),
		".aws/config": "[profile p]\nca_bundle=cert.pem\nadmin_endpoint_url=" + s.URL +
			"\ncredential_process=echo '{\"AccessKeyId\": \"a\", \"SecretAccessKey\": \"s\"}'",
	})
	for _, c := range []struct {
		recorded, profile string
		want              int
	}{{other.File, "", exitFailed}, {other.File, "p", exitOK}, {"cert.pem", "", exitOK}} {
		pin, err := certpin.OfFile(c.recorded)
		if err != nil {
			t.Fatal(err)
		}
		endpoints := fmt.Sprintf(`{"s3": %q, "admin": %[1]q, "cert_sha256": %q}`, s.URL, pin)
		writeTree(t, map[string]string{"n1/endpoints.json": endpoints})
		code, _, errs := run(t, []string{"OBJSTORE_DIRS=n1", "HOME=.", "AWS_PROFILE=" + c.profile}, "cluster", "token")
		if code != c.want {
			t.Errorf("%+v: status %d: %s", c, code, errs)
		}
	}
	for _, flag := range []string{"--dir", "--endpoint"} {
		code, _, errs := run(t, []string{"OBJSTORE_DIRS=n1"}, "cluster", "token", flag, "")
		if code != exitUsage {
			t.Errorf("an empty %s reached this machine's node: status %d, %s", flag, code, errs)
		}
	}
}

func TestAFailedRequestIsReportedWithoutItsQuery(t *testing.T) {
	t.Chdir(t.TempDir())
	run(t, nil, "admin", "backup", "keygen", "key")
	environ := []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=s", "OBJSTORE_ADMIN_ENDPOINT=" + testport.Reserve(t)}
	code, _, errs := run(t, environ, "admin", "backup", "file", "--key-file", "key.pub")
	if code != exitFailed || !strings.Contains(errs, `/v1/backup"`) || len(errs) > 200 {
		t.Errorf("status %d: %s", code, errs)
	}
}

//test:race-full-soak
func TestAHungFirstDriveIsPassedOver(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for folderTimeout")
	}
	t.Chdir(t.TempDir())
	writeTree(t, map[string]string{
		"hung/objstore.json":    "{}",
		"good/credentials.json": `{"access_key": "root", "secret_key": "secret"}`,
		"good/endpoints.json":   `{"s3": "http://n1:9000", "admin": "http://n1:9001"}`,
	})
	if err := syscall.Mkfifo("hung/endpoints.json", 0o600); err != nil {
		t.Fatal(err)
	}
	silent, err := os.OpenFile("hung/endpoints.json", os.O_RDWR, 0) // readers wait until it is closed
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	if f := (localNode{dirs: []string{"hung", "good"}}).readAny(); f.dir != "good" || f.AccessKey != "root" {
		t.Errorf("got folder %q: %v", f.dir, f.noKey)
	}
}
