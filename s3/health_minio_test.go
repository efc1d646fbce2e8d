package s3

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"
)

func (h *fakeHealth) MayStop(context.Context) error { return h.err }

func TestMinIOHealthPaths(t *testing.T) {
	healthy, failing := start(t, Config{}), start(t, Config{})
	failing.health.err = errors.New("no quorum")
	for path, want := range map[string][2]int{
		"live": {200, 200}, "ready": {200, 503}, "cluster": {200, 503}, "cluster/read": {200, 503}, "other": {404, 404},
		"cluster?maintenance=false": {200, 503}, "cluster?maintenance=true": {200, 412},
	} {
		for i, ts := range []*testServer{healthy, failing} {
			for _, method := range []string{http.MethodGet, http.MethodHead} {
				if a := ts.send(t, ts.request(t, method, "/minio/health/"+path, nil)); a.StatusCode != want[i] {
					t.Errorf("%s %s: %d, want %d", method, path, a.StatusCode, want[i])
				}
			}
		}
	}
}

func TestMinIOHealthPathsHideNoObject(t *testing.T) {
	const path = "/minio/health/live"
	ts := start(t, Config{SigV2: true, Domain: "s3.test"})
	ts.do(t, http.MethodPut, "/minio", nil)
	ts.do(t, http.MethodPut, path, []byte("object"))
	v4 := ts.request(t, http.MethodGet, path, nil)
	signer().Presign(v4, time.Hour)
	v2 := ts.request(t, http.MethodGet, path+"?"+v2Credential(http.MethodGet, path), nil)
	for _, a := range []answer{ts.do(t, http.MethodGet, path, nil), ts.send(t, v4), ts.send(t, v2)} {
		if string(a.body) != "object" {
			t.Errorf("%s: %s", a.Request.URL, a.body)
		}
	}
	virtual := ts.request(t, http.MethodGet, path, nil)
	virtual.Host = "bucket.s3.test"
	if a := ts.send(t, virtual); a.code() != "AccessDenied" {
		t.Errorf("anonymous virtual-host request: %s", a.code())
	}
}

func TestTheReadProbePassesWhileOnlyWritesFail(t *testing.T) {
	ts := start(t, Config{})
	ts.health.err = errWritesFail
	for path, want := range map[string]int{"cluster": 503, "cluster/read": 200, "cluster/read?maintenance=true": 412} {
		if a := ts.send(t, ts.request(t, http.MethodGet, "/minio/health/"+path, nil)); a.StatusCode != want {
			t.Errorf("%s: %d, want %d", path, a.StatusCode, want)
		}
	}
}
