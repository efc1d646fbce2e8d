package secretfile

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// savedForms returns ASCII text as editors and shells save it.
func savedForms(text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"CRLF": crlf, "blank lines": text + "\n\n", "BOM": "\ufeff" + crlf, "indented": "  " + strings.ReplaceAll(text, "\n", "\n  "),
		"UTF-16": "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00",
	}
}

func saveText(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestTokenFilesAreReadAsSaved(t *testing.T) {
	token := "objt1." + strings.Repeat("ab", 32) + "." + strings.Repeat("cd", 32)
	for form, text := range savedForms(token + "\n") {
		if got, err := ReadToken(saveText(t, text)); err != nil || got.Text() != token {
			t.Errorf("%s: %v", form, err)
		}
	}
	for text, cause := range map[string]string{"\n": "is empty", token[:100]: "complete", token + "\n" + token: "more than one", `{"token": "` + token + `"}`: "JSON"} {
		path := saveText(t, text)
		if _, err := ReadToken(path); err == nil || !strings.HasPrefix(err.Error(), path) || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "cdcd") {
			t.Errorf("got %v, want the path and %q", err, cause)
		}
	}
}

func TestPEMFilesAreReadAsSaved(t *testing.T) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if certErr != nil || keyErr != nil {
		t.Fatal(certErr, keyErr)
	}
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	key := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	for form, text := range savedForms(string(cert)) {
		pair, err := ReadKeyPair(saveText(t, text+text), saveText(t, savedForms(string(key))[form]))
		if err != nil || len(pair.Certificate) != 2 {
			t.Errorf("%s: got %d of 2 concatenated certificates, %v", form, len(pair.Certificate), err)
		}
	}
}
