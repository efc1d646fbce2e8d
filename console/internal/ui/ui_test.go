package ui

import (
	"context"
	"crypto/tls"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

func TestFormats(t *testing.T) {
	for _, c := range [][2]string{
		{Bytes(0), "0 B"}, {Bytes(999), "999 B"}, {Bytes(999.6), "1.0 KiB"}, {Bytes(1536), "1.5 KiB"}, {Bytes(99.97 * 1024), "100 KiB"}, {Bytes(1 << 62), "4.0 EiB"},
		{Plural(1, "key"), "1 key"}, {Plural(1200, "key"), "1,200 keys"},
		{URL("objects", "bucket", "b", "prefix", "", "key", "../a b&#"), "/console/objects?bucket=b&key=..%2Fa+b%26%23"},
		{Visible("käse <b>\r\n\x00\u202egpj\xff"), `käse <b>\r\n\x00\u202egpj\xff`},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}

func TestPaginateSelectsTheNearestPage(t *testing.T) {
	for number, want := range map[string]string{
		"": "[1 2] {1–2 of 5   p2}", "-1": "[1 2] {1–2 of 5   p2}", "2": "[3 4] {3–4 of 5 p1 p1 p3}", "9": "[5] {5–5 of 5 p1 p2 }",
	} {
		if got := fmt.Sprint(Paginate([]int{1, 2, 3, 4, 5}, 2, number, func(n string) string { return "p" + n })); got != want {
			t.Errorf("page %q is %s, want %s", number, got, want)
		}
	}
}

// deadlineRecorder keeps the deadlines of a browser's connection.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	read, write time.Time
}

func (d *deadlineRecorder) SetReadDeadline(t time.Time) error {
	d.read = t
	return nil
}
func (d *deadlineRecorder) SetWriteDeadline(t time.Time) error {
	d.write = t
	return nil
}

func TestALongActionKeepsItsConnection(t *testing.T) {
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	api := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now())
	})
	c := &Call{W: w, R: httptest.NewRequestWithContext(t.Context(), http.MethodPost, Root, strings.NewReader("data")), Backend: &Backend{S3: api}, Viewer: &Viewer{}}
	if _, err := c.S3(&S3Request{Method: http.MethodPut, Body: strings.NewReader("own")}, nil); err != nil || !w.read.IsZero() {
		t.Errorf("the console's own body set the browser's read deadline to %v: %v", w.read, err)
	}
	if _, err := c.S3(&S3Request{Method: http.MethodPut, Body: c.R.Body}, nil); err != nil || w.read.IsZero() {
		t.Errorf("an upload has no read deadline: %v", err)
	}
	if err := c.Redirect(Root, ""); err != nil || w.write.IsZero() {
		t.Errorf("the redirect did not renew the write deadline: %v", err)
	}
}

// Pages make calls from goroutines of their own, where a panic would end the node.
func TestAPanicInTheAPIFailsOnlyItsCall(t *testing.T) {
	var logged strings.Builder
	ctx := context.WithValue(t.Context(), http.ServerContextKey, &http.Server{ErrorLog: log.New(&logged, "", 0), ReadHeaderTimeout: time.Second})
	api := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("a bug") })
	c := &Call{R: httptest.NewRequestWithContext(ctx, http.MethodGet, Root, http.NoBody), Backend: &Backend{Admin: api}, Viewer: &Viewer{}}
	if _, err := c.Admin().Info(ctx); err == nil || !strings.Contains(err.Error(), "a bug") || !strings.Contains(logged.String(), "ui_test.go") {
		t.Errorf("got %v, and the log has %q", err, &logged)
	}
}

func TestTwoFilesMayNotShareAName(t *testing.T) {
	if _, err := NewSite(Section{Files: fstest.MapFS{"console.css": {}}}); err == nil {
		t.Error("a section replaced the shared stylesheet")
	}
}

func TestAnErrorAfterStatus200IsAnError(t *testing.T) {
	err := S3Error(http.StatusOK, []byte("<?xml version=\"1.0\"?>\n  <Error><Code>InternalError</Code><Message>Try again.</Message></Error>"))
	if err == nil || err.Error() != "Try again." || StatusOf(err) < http.StatusInternalServerError {
		t.Errorf("got %v", err)
	}
	if err := S3Error(http.StatusOK, []byte("<DeleteResult><Error><Code>AccessDenied</Code></Error></DeleteResult>")); err != nil {
		t.Errorf("a result that contains an error is %v", err)
	}
}

// Policy conditions and the audit log depend on these.
func TestAPIRequestsKeepTheBrowsersConnection(t *testing.T) {
	browser := httptest.NewRequestWithContext(t.Context(), http.MethodGet, Root, http.NoBody)
	browser.RemoteAddr, browser.TLS = "192.0.2.7:1234", &tls.ConnectionState{}
	browser.Header.Set("User-Agent", "a browser")
	browser.Header.Set("Cookie", "session")
	seen := 0
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen++
		if r.RemoteAddr != browser.RemoteAddr || r.TLS != browser.TLS || r.UserAgent() != "a browser" || r.Header.Get("Cookie") != "" {
			t.Errorf("%s arrived from %s with TLS %v and %v", r.URL, r.RemoteAddr, r.TLS != nil, r.Header)
		}
		_, _ = w.Write([]byte("{}"))
	})
	c := &Call{W: httptest.NewRecorder(), R: browser, Backend: &Backend{Admin: api, S3: api}, Viewer: &Viewer{AccessKey: "key", Secret: "secret"}}
	_, adminErr := c.Admin().Info(t.Context())
	_, s3Err := c.S3(&S3Request{Method: http.MethodGet}, nil)
	if adminErr != nil || s3Err != nil || seen != 2 {
		t.Errorf("%d requests arrived: %v, %v", seen, adminErr, s3Err)
	}
}
