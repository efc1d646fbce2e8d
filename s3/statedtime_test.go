package s3

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	miniosigner "github.com/minio/minio-go/v7/pkg/signer"

	"objstore/iam"
	"objstore/metadata"
)

const statedTime = "2020-05-01T10:00:00.123Z"

// datedRequest is a write that can state its time.
type datedRequest struct {
	success, line, body string
	headers             []string
}

// datedRequests returns one request of each kind, for the keys put, copy, parts and marker.
func datedRequests(t *testing.T, root func(line, body string) answer) []datedRequest {
	t.Helper()
	root("PUT /bucket?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	root("PUT /bucket/key", "data")
	upload := "/bucket/parts?uploadId=" + root("POST /bucket/parts?uploads", "").element("UploadId")
	etag := root("PUT "+upload+"&partNumber=1", "x").Header.Get("ETag")
	parts := "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag></Part></CompleteMultipartUpload>"
	stated := []string{statedTimeHeader, statedTime}
	return []datedRequest{
		{"(200)", "PUT /bucket/put", "x", stated},
		{"(200)", "PUT /bucket/copy", "", []string{statedTimeHeader, statedTime, "x-amz-copy-source", "bucket/key"}},
		{"(200)", "POST " + upload, parts, stated},
		{"(204)", "DELETE /bucket/marker", "", stated},
	}
}

func TestStatingATimeNeedsItsOwnAction(t *testing.T) {
	s := startTeam(t)
	writes := datedRequests(t, func(line, body string) answer { return s.expect(s.root, "(200)", line, body) })
	s.setBucketPolicy(allowing("*", "bucket/*", toEveryone), allowing("*", "bucket", toEveryone))
	dated := func() int {
		return strings.Count(string(s.expect(s.root, "(200)", "GET /bucket?versions", "").body), statedTime)
	}
	probe := func(who *iam.Identity, line, want string) {
		t.Helper()
		if got := s.expect(who, "(200)", line, "", statedTimeHeader, "?").Header.Get(statedProbeHeader); got != want {
			t.Errorf("%s: the probe says %q, want %q", line, got, want)
		}
	}
	for _, who := range []*iam.Identity{nil, s.user(allowing("s3:* objstore:*", "*")), s.user(allowing("*", "bucket/*")),
		s.user(allowing("*", "*"), denying(actionStateTime, "*"))} {
		probe(who, "HEAD /bucket", "denied")
		for _, w := range writes {
			s.expect(who, accessDenied, w.line, w.body, w.headers...)
		}
		s.expect(who, "(200)", "PUT /bucket/plain", "x")
	}
	if n := dated(); n != 0 {
		t.Fatalf("refused writes made %d versions", n)
	}

	who := s.user(allowing("s3:* "+actionStateTime, "*"))
	probe(who, "HEAD /bucket", "allowed")
	probe(who, "GET /", "allowed")
	for _, w := range append(writes, writes[2]) { // a client may repeat a Complete
		if got := s.expect(who, w.success, w.line, w.body, w.headers...).Header.Get(statedTimeHeader); got != statedTime {
			t.Errorf("%s: stored %q", w.line, got)
		}
	}
	if n := dated(); n != len(writes) {
		t.Errorf("%d versions have the stated time, want %d", n, len(writes))
	}
	for stated, headers := range map[bool][]string{true: writes[3].headers, false: nil} {
		id, err := metadata.ParseVersionID(s.expect(who, "(204)", "DELETE /bucket/key", "", headers...).Header.Get("X-Amz-Version-Id"))
		if err != nil || id.IsStatedMarker() != stated {
			t.Errorf("stated is %t, but the marker is %s (%v)", stated, id, err)
		}
	}
	s.expect(who, "(304)", "GET /bucket/put", "", "If-Modified-Since", "Fri, 01 May 2020 10:00:00 GMT")
	s.expect(who, "(200)", "GET /bucket/put", "", "If-Modified-Since", "Fri, 01 May 2020 09:59:59 GMT")

	s.expect(who, "(200)", "PUT /bucket/second", "", "x-amz-copy-source", "bucket/put")
	if n := dated(); n != len(writes) {
		t.Error("a plain copy inherited its source's time")
	}
	s.expect(s.root, "(204)", "DELETE /bucket?policy", "")
	s.expect(s.user(allowing(actionStateTime, "*")), accessDenied, "PUT /bucket/put", "", statedTimeHeader, statedTime)
}

func TestOnlyASignedTimeCounts(t *testing.T) {
	s := startTeam(t)
	plain := func() *http.Request { return s.build(nil, "PUT /bucket/key", "") }
	query := url.Values{strings.ToLower(statedTimeHeader): {statedTime}}.Encode()
	for name, sign := range map[string]func() *http.Request{
		"V4": func() *http.Request { return s.build(s.root, "PUT /bucket/key", "") },
		"V4 URL": func() *http.Request {
			r := plain()
			signerOf(s.root).Presign(r, time.Hour)
			return r
		},
		"V2": func() *http.Request {
			return miniosigner.SignV2(*plain(), s.root.AccessKey, string(s.root.Secret), false)
		},
		"V2 URL": func() *http.Request {
			return miniosigner.PreSignV2(*plain(), s.root.AccessKey, string(s.root.Secret), 60, false)
		},
	} {
		s.expectOf("(200)", sign())
		inHeader, inQuery := sign(), sign()
		inHeader.Header.Set(statedTimeHeader, statedTime)
		inQuery.URL.RawQuery = strings.TrimPrefix(inQuery.URL.RawQuery+"&"+query, "&")
		for _, r := range []*http.Request{inHeader, inQuery} {
			if a := s.send(t, r); a.StatusCode < http.StatusBadRequest {
				t.Errorf("%s accepted an unsigned time: %s", name, r.URL)
			}
		}
	}
	r := s.build(nil, "PUT /bucket/key?"+query, "")
	signerOf(s.root).Presign(r, time.Hour)
	if got := s.expectOf("(200)", r).Header.Get(statedTimeHeader); got != statedTime {
		t.Errorf("a URL that was signed with a time stored %q", got)
	}
}

func TestAStatedTimeIsHonoredOrRefused(t *testing.T) {
	s := startTeam(t)
	put := func(code, value string) string {
		t.Helper()
		return s.expect(s.root, code, "PUT /bucket/key", "x", statedTimeHeader, value).Header.Get(statedTimeHeader)
	}
	for value, want := range map[string]string{
		"2020-05-01T12:00:00.123999+02:00": statedTime,
		"Fri, 01 May 2020 10:00:00 GMT":    "2020-05-01T10:00:00.000Z",
		"1970-01-01T00:00:00.001Z":         "1970-01-01T00:00:00.001Z",
	} {
		if got := put("(200)", value); got != want {
			t.Errorf("%s was stored as %s, want %s", value, got, want)
		}
	}
	if got := put("(200)", "9999-01-01T00:00:00Z"); got == "" || got > time.Now().Add(time.Hour).UTC().Format(statedTimeLayout) {
		t.Errorf("a future time was stored as %q", got)
	}
	for _, value := range []string{"", "1588327200", "yesterday", "1970-01-01T00:00:00Z", "0001-01-01T00:00:00Z"} {
		put("InvalidArgument", value)
	}
	s.expect(s.root, "InvalidArgument", "PUT /bucket/key", "", statedTimeHeader, statedTime, statedTimeHeader, statedTime)
	for _, line := range []string{"POST /bucket/key?uploads", "DELETE /bucket/key?versionId=null", "POST /bucket?delete", "PUT /bucket/key?tagging"} {
		a := s.expect(s.root, "InvalidArgument", line, "", statedTimeHeader, statedTime)
		if !strings.Contains(a.element("Message"), "CompleteMultipartUpload") {
			t.Errorf("%s: %s", line, a.body)
		}
	}
	s.expect(s.root, "(200)", "GET /bucket/key", "", statedTimeHeader, statedTime)
	if a := s.expect(s.root, "(204)", "DELETE /bucket/key", "", statedTimeHeader, statedTime); a.Header[statedTimeHeader] != nil {
		t.Error("a delete without a marker reports a time")
	}
}
