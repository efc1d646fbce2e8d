package console

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testsdk"
)

// writeCertificate writes the certificate of package httptest, and returns the folder of cert.pem and key.pem.
func writeCertificate(t *testing.T) string {
	t.Helper()
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	must.Succeed(t, err)
	folder, _ := writeFiles(t, map[string][]byte{
		"cert.pem": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		"key.pem":  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	})
	return folder
}

func TestANodeWithACertificateServesTheConsole(t *testing.T) {
	t.Parallel()
	const accessKey, secretKey = "tls-access-key", "tls-secret-key"
	n := &testcluster.Node{Binary: testcluster.MustBinary(t), Host: testcluster.MustReserve(t).Host(1), Port: testcluster.BasePort,
		Dirs: []string{t.TempDir()}, Env: settings("OBJ_ROOT_ACCESS_KEY="+accessKey, "OBJ_ROOT_SECRET_KEY="+secretKey,
			"OBJ_DRIVE_BALLAST_BYTES=16MiB", "OBJ_DRIVE_SEGMENT_BYTES=16MiB")}
	addr := func(i int) string { return fmt.Sprint(n.Host, ":", n.Port+i) }
	folder := writeCertificate(t)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	c := &testcluster.Cluster{Nodes: []*testcluster.Node{n}}
	testcluster.Manage(t, c)
	must.Succeed(t, n.Start("--tls-cert", filepath.Join(folder, "cert.pem"), "--tls-key", filepath.Join(folder, "key.pem")))
	must.Succeed(t, c.Await(t.Context(), "the node", func() error {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+addr(0)+"/-/ready", http.NoBody)
		must.Succeed(t, err)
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
	sdk := testsdk.S3("https://"+addr(0), "us-east-1", accessKey, secretKey,
		func(o *s3.Options) { o.HTTPClient = client })
	requireCustomerKeyExplained(t, b, sdk, "https://"+addr(1)+"/console/")
}
