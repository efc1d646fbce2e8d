package console

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/e2e/internal/browser"
)

// writeCertificate writes the certificate of package httptest, and returns the folder of cert.pem and key.pem.
func writeCertificate(t *testing.T) string {
	t.Helper()
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	check(t, err)
	folder, _ := writeFiles(t, map[string][]byte{
		"cert.pem": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		"key.pem":  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	})
	return folder
}

func TestANodeWithACertificateServesTheConsole(t *testing.T) {
	const accessKey, secretKey = "tls-access-key", "tls-secret-key"
	c, host, basePort := newCluster()
	check(t, os.Mkdir(c.dir, 0o700))
	addr := func(i int) string { return netip.AddrPortFrom(host, uint16(basePort+i)).String() }
	folder := writeCertificate(t)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	check(t, c.start([]string{"server", c.dir, "--s3", addr(0), "--admin", addr(1), "--internode", addr(2), "--gossip", addr(3),
		"--tls-cert", filepath.Join(folder, "cert.pem"), "--tls-key", filepath.Join(folder, "key.pem")},
		[]string{"OBJ_ROOT_ACCESS_KEY=" + accessKey, "OBJ_ROOT_SECRET_KEY=" + secretKey,
			"OBJ_DRIVE_BALLAST_BYTES=16MiB", "OBJ_DRIVE_SEGMENT_BYTES=16MiB", "OBJ_DRIVE_RESERVE_BYTES=64MiB"},
		func() error {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+addr(0)+"/-/ready", http.NoBody)
			check(t, err)
			response, err := client.Do(r)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if response.StatusCode != http.StatusOK {
				return errors.New(response.Status)
			}
			return nil
		}))
	t.Cleanup(c.stop)

	b := browser.Start(t)
	b.SignIn("https://"+addr(1), accessKey, secretKey)
	b.Open("https://" + addr(1) + "/console/buckets")
	submitField(b, "#create", "secure")
	_, paths := writeFiles(t, map[string][]byte{"a.txt": []byte("over TLS")})
	b.ChooseFiles("#upload-files", paths...)
	b.Await("#objects", "a.txt")
	if _, content := b.Download("#objects a.download"); string(content) != "over TLS" {
		t.Errorf("the download is %q", content)
	}
	b.Follow("#objects a.share")
	if link := b.Text("#link"); !strings.HasPrefix(link, "https://"+addr(0)+"/secure/a.txt?") {
		t.Errorf("the link is %s", link)
	}
}
