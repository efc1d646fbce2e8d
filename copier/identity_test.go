package copier

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/internal/edge/sigv4"
	"objstore/metadata"
)

// The server stands for another vendor's store, whose HeadBucket says nothing about the bucket.
func TestOnlyAStoreThatDescribesTheBucketIsIdentified(t *testing.T) {
	const listed = "<ListAllMyBucketsResult><Buckets><Bucket><Name>copy</Name><CreationDate>then</CreationDate></Bucket></Buckets></ListAllMyBucketsResult>"
	for name, c := range map[string]struct {
		versioning      string
		listStatus      int
		identity, cause string
	}{
		"it lists the bucket":     {Enabled, http.StatusOK, Digest("then"), ""},
		"the key may not list it": {Enabled, http.StatusForbidden, metadata.DestinationUnknown, ""},
		"the listing is busy":     {Enabled, http.StatusServiceUnavailable, "", "503"},
		"it has no versioning":    {"", http.StatusOK, "", "versioning"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			switch {
			case q.URL.Query().Has("versioning"):
				fmt.Fprintf(w, "<VersioningConfiguration><Status>%s</Status></VersioningConfiguration>", c.versioning)
			case q.URL.Path == "/":
				w.WriteHeader(c.listStatus)
				fmt.Fprint(w, listed)
			}
		}))
		endpoint := Endpoint{URL: server.URL, Credentials: sigv4.Credentials{AccessKey: "key", SecretKey: "secret"}}
		identity, err := Identify(t.Context(), endpoint, "copy")
		server.Close()
		if identity != c.identity || (err == nil) != (c.cause == "") || !strings.Contains(fmt.Sprint(err), c.cause) || StoreFailed(err) {
			t.Errorf("%s: got %q, %v", name, identity, err)
		}
	}
}

func TestMetadataIsCrowdedOnlyNearItsLimit(t *testing.T) {
	for size, want := range map[int]bool{1000: false, 1800: true} {
		if got := crowded(http.Header{metaPrefix + "A": {strings.Repeat("x", size)}}); got != want {
			t.Errorf("%d bytes: got %t", size, got)
		}
	}
}
