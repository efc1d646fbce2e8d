package s3

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"objstore/s3/auth"
)

func TestChunkedUploadAndListingSignedForAnyRegion(t *testing.T) {
	ts := start(t, Config{AnyRegion: true})
	for _, region := range []string{"auto", "eu-west-1", "US", ""} {
		s := signer()
		s.Region = region
		r := ts.request(t, http.MethodPut, "/bucket/in-"+region, nil, "X-Amz-Decoded-Content-Length", "5")
		body := s.Chunked([]byte("hello"), 8192, s.Sign(r, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"), nil)
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		put := ts.send(t, r)
		r = ts.request(t, http.MethodGet, "/bucket?list-type=2", nil)
		s.Sign(r, auth.EmptySHA256)
		if list := ts.send(t, r); !strings.Contains(string(list.body), "<Key>in-"+region+"</Key>") {
			t.Errorf("region %q: PUT %s, listing %s", region, put.code(), list.body)
		}
	}
}

func TestHeadSignedForAWrongRegionNamesTheRightOne(t *testing.T) {
	ts := start(t, Config{Region: "lab"})
	for _, path := range []string{"/bucket", "/bucket/k"} {
		if a := ts.do(t, http.MethodHead, path, nil); a.StatusCode != http.StatusBadRequest || a.Header.Get("X-Amz-Bucket-Region") != "lab" {
			t.Errorf("%s: %d %v", path, a.StatusCode, a.Header)
		}
	}
}

func TestCreatingOwnBucketTwiceSucceedsOnlyInUSEast1(t *testing.T) {
	for _, tc := range []struct {
		cfg            Config
		location, want string
	}{
		{Config{Region: DefaultRegion}, "", "(200)"},
		{Config{Region: DefaultRegion, AnyRegion: true}, "US-EAST-1", "(200)"},
		{Config{Region: DefaultRegion, AnyRegion: true}, "eu-west-1", "BucketAlreadyOwnedByYou"},
		{Config{Region: "lab"}, "lab", "BucketAlreadyOwnedByYou"},
	} {
		ts, s := start(t, tc.cfg), signer()
		s.Region = tc.cfg.Region
		do := func(method, path, body string) answer {
			r := ts.request(t, method, path, []byte(body))
			s.Sign(r, "UNSIGNED-PAYLOAD")
			return ts.send(t, r)
		}
		xml := "<CreateBucketConfiguration><LocationConstraint>" + tc.location + "</LocationConstraint></CreateBucketConfiguration>"
		first := do(http.MethodPut, "/twice", xml)
		do(http.MethodPut, "/twice/k", "data")
		second := do(http.MethodPut, "/twice", xml)
		if got := do(http.MethodGet, "/twice/k", ""); first.StatusCode != http.StatusOK || second.code() != tc.want || string(got.body) != "data" {
			t.Errorf("%+v: first %s, second %s, object %s", tc, first.code(), second.code(), got.body)
		}
	}
}
