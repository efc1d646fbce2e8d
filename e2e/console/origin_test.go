package console

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
)

// startProxy runs a reverse proxy for the first node's admin port. Its URL has a name that does not look local.
func (c *cluster) startProxy(t *testing.T, start func(http.Handler) *httptest.Server) string {
	t.Helper()
	target, err := url.Parse(c.Nodes[0].Admin)
	must.Succeed(t, err)
	proxy := start(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.SetXForwarded()
		r.Out.Host = r.In.Host
	}})
	t.Cleanup(proxy.Close)
	return strings.Replace(proxy.URL, "127.0.0.1", "n1.test", 1)
}

func TestOtherMachinesNeedHTTPS(t *testing.T) {
	c := sharedCluster(t)
	c.addBucket(t, "proxied")
	plain, secure := c.startProxy(t, httptest.NewServer), c.startProxy(t, httptest.NewTLSServer)
	b := browser.Start(t)
	if status := b.Open(plain); status != http.StatusForbidden || b.Count("input") > 0 {
		t.Errorf("plain HTTP: status %d: %s", status, b.Text("main"))
	}
	b.Screenshot("https-required")

	b.SignIn(secure, c.AccessKey, c.SecretKey)
	files := map[string][]byte{"a.txt": []byte("through a proxy")}
	_, paths := writeFiles(t, files)
	b.Open(secure + "/console/objects?bucket=proxied")
	b.ChooseFiles("#upload-files", paths...)
	b.Await("#upload-status", "1 file uploaded")
	c.requireStored(t, "proxied", "", files)
}

// A stored web page runs on the S3 port, which is on the console's site, so the browser sends it the cookie.
func TestAStoredPageCannotUseTheSession(t *testing.T) {
	c, bucket := sharedCluster(t), "stored-page"
	c.addBucket(t, bucket)
	b := c.signIn(t, c.root())
	token := browser.Eval[string](b, `() => document.querySelector("meta[name=csrf-token]").content`)
	// The page even knows the CSRF token.
	page := `<form method="post" action="` + c.page("sign-out") + `"><input name="csrf" value="` + token + `"><button>Go</button></form>`
	_, err := c.s3(c.root()).PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String("page"), Body: strings.NewReader(page), ContentType: aws.String("text/html")})
	must.Succeed(t, err)
	link, err := s3.NewPresignClient(c.s3(c.root())).PresignGetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: aws.String("page")})
	must.Succeed(t, err)

	b.Open(link.URL)
	const read = `(url) => fetch(url, {credentials: "include"}).then((response) => response.text(), () => "blocked")`
	if got := browser.Eval[string](b, read, c.page("buckets")); got != "blocked" {
		t.Errorf("the page read the console: %.200s", got)
	}
	if status := b.Follow("button"); status != http.StatusForbidden {
		t.Errorf("the page's form got status %d", status)
	}
	b.Open(c.page("buckets"))
	if b.Text("#user") != "root" {
		t.Error("the page signed the user out")
	}
}

func TestTheConsoleCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "OBJ_CONSOLE=off")
	if status := browser.Start(t).Open(c.page("sign-in")); status != http.StatusNotImplemented {
		t.Errorf("status %d", status)
	}
}
