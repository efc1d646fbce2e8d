package e2e

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

// TestClientsSpeakHTTPS has awscli, the admin commands and a health check use a node that was given a certificate.
//
//test:smoke
func TestClientsSpeakHTTPS(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "aws")
	dir := t.TempDir()
	n := spareNode(t)
	pair := testcluster.NewCertificate(t, n.Host)
	cert, key, data := pair.File, pair.KeyFile, filepath.Join(dir, "data")
	bin := n.Binary
	cred := []string{"OBJ_ROOT_ACCESS_KEY=tlskey", "OBJ_ROOT_SECRET_KEY=tlssecret"}
	use := func(plain string) error {
		secure := "https" + strings.TrimPrefix(plain, "http")
		health := command(bin, "healthcheck", "--endpoint", secure)
		if out, err := outputOf(health); err != nil {
			return errors.New(out) // not ready yet
		}
		resp, err := http.Get(plain + "/-/ready")
		if err != nil {
			t.Errorf("plain HTTP: %v", err)
		} else if resp.Body.Close(); resp.StatusCode != http.StatusBadRequest {
			t.Errorf("plain HTTP: status %d, expected 400", resp.StatusCode)
		}
		aws := &awsCLI{"aws", []string{"HOME=" + dir, "AWS_ACCESS_KEY_ID=tlskey", "AWS_SECRET_ACCESS_KEY=tlssecret", "AWS_DEFAULT_REGION=us-east-1",
			"E2E_ENDPOINT=" + secure, "AWS_CA_BUNDLE=" + cert}}
		body := string(testrand.Bytes(20<<20, 1, 1))
		must.WriteFile(t, filepath.Join(dir, "body"), body)
		for _, args := range [][]string{{"mb", "s3://secure"}, {"cp", filepath.Join(dir, "body"), "s3://secure/body"}, {"cp", "s3://secure/body", filepath.Join(dir, "back")}} {
			if out, err := aws.run(append([]string{"s3"}, args...)...); err != nil {
				t.Errorf("aws s3 %v: %v\n%s", args, err, out)
			}
		}
		if back, err := os.ReadFile(filepath.Join(dir, "back")); err != nil || string(back) != body {
			t.Errorf("read back %d bytes, expected %d: %v", len(back), len(body), err)
		}
		info := command(bin, "admin", "info", "--dir", data)
		if out, err := outputOf(info); err != nil || !strings.Contains(out, "formed") {
			t.Errorf("admin info: %v\n%s", err, out)
		}
		return nil
	}
	out, err := serverAt(t, n, cred, func(url string) bool { return use(url) == nil }, "--tls-cert", cert, "--tls-key", key, data)
	if err != nil {
		t.Errorf("the server ended with %v\n%s", err, out)
	}
	refusal(t, nil, []string{"--tls-cert", "--tls-key"}, "--tls-cert", cert, data)
	refusal(t, nil, []string{"--tls-cert", cert}, "--tls-cert", cert, "--tls-key", cert, data)
}
