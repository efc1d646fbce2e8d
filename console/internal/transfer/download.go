package transfer

import (
	"bytes"
	"cmp"
	"net/http"
	"strings"

	"objstore/console/internal/ui"
	"objstore/internal/edge/sigv4"
)

// download streams an object as an attachment. The browser can resume it. With the parameter
// "page", it sends a page that starts the download.
func download(c *ui.Call) error {
	req, err := readRequest(c, c.R.Method)
	if err != nil {
		return err
	}
	if c.Query("page") != "" {
		file := ui.URL("download", "bucket", req.Bucket, "key", req.Key, "version", c.Query("version"))
		c.W.Header().Set("Refresh", "0; url="+file)
		return c.Render("download.html", "Download", map[string]string{
			"Bucket": req.Bucket, "Key": req.Key, "Folder": req.Key[:strings.LastIndex(req.Key, "/")+1], "File": file})
	}
	req.Header = http.Header{}
	copyHeaders(req.Header, c.R.Header, "Range", "If-Range", "If-Match")
	w := &attachment{browser: c.W, header: http.Header{}, key: req.Key}
	if err := c.StreamS3(w, req); err != nil || w.succeeded() {
		return err
	}
	if ui.NeedsCustomerKey(w.header) {
		return ui.ErrCustomerKey
	}
	return ui.S3Error(w.status, w.refusal.Bytes())
}

func copyHeaders(to, from http.Header, names ...string) {
	for _, name := range names {
		if value := from.Get(name); value != "" {
			to.Set(name, value)
		}
	}
}

// disposition returns a Content-Disposition that saves an object under the last part of its key (RFC 6266).
func disposition(key string) string {
	key = strings.TrimRight(key, "/")
	return "attachment; filename*=UTF-8''" + sigv4.EscapeQuery(cmp.Or(key[strings.LastIndex(key, "/")+1:], "object"))
}

// attachment passes an S3 response on to the browser, without any header that the object's writer chose. The browser
// therefore never renders or runs the contents. A refusal is kept for the error page.
type attachment struct {
	browser http.ResponseWriter
	key     string
	header  http.Header
	status  int
	refusal bytes.Buffer
}

func (a *attachment) succeeded() bool {
	return a.status == http.StatusOK || a.status == http.StatusPartialContent
}

func (a *attachment) Header() http.Header { return a.header }

// Unwrap applies the S3 handler's limits for slow downloads to the browser's connection.
func (a *attachment) Unwrap() http.ResponseWriter { return a.browser }

// FlushError keeps a refusal from starting the browser's response.
func (a *attachment) FlushError() error {
	if !a.succeeded() {
		return nil
	}
	return http.NewResponseController(a.browser).Flush()
}

func (a *attachment) WriteHeader(status int) {
	a.status = status
	if !a.succeeded() {
		return
	}
	h := a.browser.Header()
	copyHeaders(h, ui.Canonical(a.header), "Content-Length", "Content-Range", "Accept-Ranges", "ETag", "Last-Modified")
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", disposition(a.key))
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
	a.browser.WriteHeader(status)
}

func (a *attachment) Write(p []byte) (int, error) {
	if !a.succeeded() {
		return a.refusal.Write(p)
	}
	return a.browser.Write(p)
}
