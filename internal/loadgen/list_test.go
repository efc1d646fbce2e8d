package loadgen

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"objstore/internal/edge/sigv4"
)

// S3 may return fewer keys than a page holds, or none. MinIO sometimes ends a listing with an empty
// page when the number of keys is a multiple of the page size.
func TestAnEmptyPageIsAnErrorOnlyIfItIsTheWholeListing(t *testing.T) {
	const key = "<Contents><Key>k</Key></Contents>"
	const next = "<NextContinuationToken>second</NextContinuationToken>"
	for _, tc := range []struct {
		name, first, second string
		wantError           bool
	}{
		{"the last page is empty", key + next, "", false},
		{"the first page is empty", next, key, false},
		{"the only page is empty", "", "", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				page := tc.first
				if r.URL.Query().Has("continuation-token") {
					page = tc.second
				}
				_, _ = fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", page)
			}))
			defer server.Close()
			cfg := Config{Endpoints: []string{server.URL}, Bucket: "b"}
			targets, err := resolveTargets(t.Context(), &cfg)
			if err != nil {
				t.Fatal(err)
			}
			credentials := sigv4.NewSource("us-east-1", sigv4.Credentials{AccessKey: "ak", SecretKey: "sk"}, nil)
			defer credentials.Close()
			g := &generator{cfg: &cfg, targets: targets, credentials: credentials}
			w := &worker{run: g.newRun(), c: g.client(0)}
			defer w.c.shut()
			for request := range 4 { // two whole listings
				if _, err := w.list(t.Context()); (err != nil) != tc.wantError {
					t.Errorf("request %d: error %v, expected one: %v", request, err, tc.wantError)
				}
			}
		})
	}
}
