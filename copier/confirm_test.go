package copier

import (
	"cmp"
	"crypto/md5"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/internal/edge/sigv4"
)

const (
	cannedData = "data"
	cannedETag = "8d777f385d3dfec8815d20f7496026dc"
)

// canned is one key in two stores with fixed answers, at first those of a copy that succeeds.
type canned struct {
	*keySync
	sourceETag, putETag, uploadETag string
	versionID, versioning, listing  string
	writes                          []*http.Request
}

func newCanned(t *testing.T) *canned {
	sum := md5.Sum([]byte(cannedData))
	c := &canned{sourceETag: cannedETag, putETag: cannedETag, uploadETag: multipartETag([]sums{{md5: sum[:]}}),
		versionID: "copy", versioning: Enabled,
		listing: "<Version><Key>key</Key><VersionId>copy</VersionId><IsLatest>true</IsLatest></Version>"}
	store, err := OpenStore(t.Context(), ErrDestination, Endpoint{URL: "http://127.0.0.1", Transport: c,
		Region: defaultRegion, Credentials: sigv4.Credentials{AccessKey: "key", SecretKey: "secret"}}, false)
	if err != nil {
		t.Fatal(err)
	}
	s := &settings{src: Bucket{Store: store, Bucket: "old", Versioned: true},
		dst:   Bucket{Store: store, Bucket: "new", Versioned: true, Locking: true},
		rules: WriteRules{DefaultRetention: true, Uploads: NewUploads(1)}}
	c.keySync = &keySync{settings: s, replicator: &Replicator{}, transfer: s.newTransfer("key"),
		Request: Request{Key: "key", History: []Version{{ID: "original", ETag: cannedETag, Size: 4}}}}
	return c
}

func (c *canned) RoundTrip(q *http.Request) (*http.Response, error) {
	if q.Method != http.MethodGet && q.Method != http.MethodHead {
		c.writes = append(c.writes, q)
	}
	w, body := httptest.NewRecorder(), ""
	switch query := q.URL.Query(); {
	case q.URL.Path == "/old/key":
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		w.Header().Set(TagCountHeader, "0")
		w.Header().Set("Etag", c.sourceETag)
		body = cannedData
	case query.Has("versions"):
		body = "<ListVersionsResult>" + c.listing + "</ListVersionsResult>"
	case q.Method == http.MethodPut:
		w.Header().Set("Etag", c.putETag)
		w.Header().Set(versionHeader, c.versionID)
	case q.Method == http.MethodPost:
		body = "<Result><UploadId>1</UploadId><ETag>" + c.uploadETag + "</ETag></Result>"
	case q.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	case query.Has("uploads"):
		body = "<Result><Upload><Key>key</Key><UploadId>1</UploadId></Upload></Result>"
	case query.Has("uploadId"):
		body = "<Result><Part><ETag>" + cannedETag + "</ETag></Part></Result>"
	default:
		body = "<Setting><Status>" + c.versioning + "</Status></Setting>"
	}
	w.Body.WriteString(body)
	response := w.Result()
	response.Request = q
	return response, nil
}

// wantError requires an error with this text, or none if it is empty.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), cmp.Or(text, "<nil>")) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func TestACopyCountsOnlyIfEveryAnswerConfirmsIt(t *testing.T) {
	for want, change := range map[string]func(*canned){
		"":                          func(*canned) {},
		"it changed":                func(c *canned) { c.sourceETag = "other" },
		"wrong ETag":                func(c *canned) { c.putETag = "other" },
		"versioning is not enabled": func(c *canned) { c.versionID = NullVersion },
	} {
		c := newCanned(t)
		change(c)
		wantError(t, c.append(t.Context(), newEntries(c.History), Version{}), want)
	}
}

func TestAnUploadCountsOnlyIfEveryAnswerConfirmsIt(t *testing.T) {
	for want, change := range map[string]func(*canned){
		"":                    func(*canned) {},
		"it changed":          func(c *canned) { c.sourceETag = "other" },
		errWrongParts.Error(): func(c *canned) { c.putETag = "00" },
		"did not confirm":     func(c *canned) { c.uploadETag = "other" },
	} {
		c := newCanned(t)
		right := expected{etag: c.uploadETag}
		change(c)
		o := &Original{Version: c.History[0], Header: http.Header{"Etag": {cannedETag}}, stamped: true}
		_, err := c.transfer.upload(t.Context(), o, []span{{0, o.Size}}, right, "")
		wantError(t, err, want)
	}
}

func TestNoCopyReplacesANullVersionAfterVersioningWasSuspended(t *testing.T) {
	for _, state := range []string{Suspended, Enabled} {
		c := newCanned(t)
		c.versioning = state
		c.listing = "<DeleteMarker><Key>key</Key><VersionId>null</VersionId><IsLatest>true</IsLatest></DeleteMarker>"
		err := c.attempt(t.Context(), firstEntries)
		if (c.writes != nil) != (state == Enabled) {
			t.Errorf("%s: %d writes, %v", state, len(c.writes), err)
		}
	}
}
