package preflight

import (
	"bytes"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/test/testcluster"
	"objstore/node/internal/health/condition"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// plainNode has no TLS, and accepts any node key.
type plainNode struct{}

func (plainNode) Certificates() []*x509.Certificate { return nil }
func (plainNode) CheckCertificateFiles() error      { return nil }
func (plainNode) Follow(*pki.NodeKey) error         { return nil }
func (plainNode) KeyID() string                     { return "" }

func newChecker(log *bytes.Buffer, environ ...string) *Checker {
	ca := must(pki.NewCA(ident.New(), time.Now()))
	key, csr, err := pki.NewKey()
	cert := must(pki.IssueNode(ca, 1, must(csr, err), time.Now()))
	return New(Config{Settings: must(config.Load(environ)), HTTPS: plainNode{}, Sealer: plainNode{}, Log: slog.New(slog.NewTextHandler(log, nil)),
		Credentials: must(pki.NewCredentials(ca.Cluster, 1, ca.Cert.Raw, cert, key, pki.NewSealKey(), nil))})
}

// No test contacts this address.
const vault = "OBJ_KMS_VAULT_URL=https://127.0.0.1:8200"

func TestAFileIsReportedWhileAStartWouldRefuseIt(t *testing.T) {
	const aFolder = "what a container gets if the file to mount is missing"
	key := strings.Repeat("ab", 32)
	ca := must(os.ReadFile(testcluster.NewCertificate(t).File))
	absentToken := "OBJ_KMS_VAULT_TOKEN_FILE=" + filepath.Join(t.TempDir(), "token") // a start does not wait for the agent
	for _, c := range []struct {
		setting, good, bad string
		others             []string
	}{
		{"OBJ_NODE_KEY_FILE", key, key[1:], nil},
		{"OBJ_KMS_KEY_FILE", key, key[1:], nil},
		{"OBJ_KMS_VAULT_TOKEN_FILE", key, aFolder, []string{vault}},
		{"OBJ_KMS_VAULT_CA_FILE", string(ca), key, []string{vault, absentToken}},
		{"OBJ_CONSOLE_OIDC_SECRET_FILE", key, key + "\n" + key, []string{"OBJ_CONSOLE_OIDC_PROVIDER=p"}},
	} {
		var log bytes.Buffer
		path := filepath.Join(t.TempDir(), "file")
		checker := newChecker(&log, append(c.others, c.setting+"="+path)...)
		for _, content := range []string{c.good, c.bad, c.bad, c.good} {
			must(0, os.RemoveAll(path))
			if content == aFolder {
				must(0, os.Mkdir(path, 0o700))
			} else {
				must(0, os.WriteFile(path, []byte(content), 0o600))
			}
			checker.check(time.Now())
			var reported string
			for _, cause := range checker.Report().BadFiles {
				reported += cause
			}
			_, err := ReadFiles(checker.cfg.Settings, nil)
			if bad := content == c.bad; bad != (err != nil) || bad != strings.HasPrefix(reported, c.setting) || strings.Contains(reported, key[1:]) {
				t.Errorf("%s with %.20q: a start gives %v, and the check %q", c.setting, content, err, reported)
			}
		}
		if strings.Count(log.String(), "would fail to start") != 1 {
			t.Errorf("%s is not logged once:\n%s", c.setting, &log)
		}
	}
}

func TestTheCertificatesInUseAreReported(t *testing.T) {
	var log bytes.Buffer
	caFile := testcluster.NewCertificate(t).File // valid for a day
	c := newChecker(&log, vault, "OBJ_KMS_VAULT_TOKEN_FILE="+caFile, "OBJ_KMS_VAULT_CA_FILE="+caFile)
	must(0, os.Remove(caFile)) // Vault's client keeps what it has read
	now := time.Now()
	c.check(now)
	for use, due := range map[condition.CertificateUse]time.Time{
		condition.UseVaultCA: now.Add(23 * time.Hour), condition.UseNode: now.AddDate(9, 1, 0), condition.UseClusterCA: now.AddDate(29, 1, 0),
	} {
		if e := c.Report().Certificates[use]; e.Due(now) || !e.Due(due) {
			t.Errorf("%s: %+v", use, e)
		}
	}
	c.check(now.Add(23 * time.Hour))
	c.check(now.Add(23 * time.Hour))
	if ends := c.Expiries(); len(ends) != 1 || ends["vault_ca"].Before(now) || strings.Count(log.String(), "near its end") != 1 {
		t.Errorf("exported %v, and logged:\n%s", ends, &log)
	}
}
