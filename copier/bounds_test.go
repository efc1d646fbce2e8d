package copier

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

func boundsResponses(r *rig) {
	key := strings.Repeat(strings.Repeat("é", 100)+"/", 4) + "k"
	r.a.upload(key, 0, nil, 9)
	r.Call(r.b.server, http.MethodPost, r.b.bucket+"/"+key, "uploads", "")
	const truncated = "<IsTruncated>true</IsTruncated><NextKeyMarker>k</NextKeyMarker>"
	for _, c := range []struct{ parameter, content, want string }{
		{"versioning", strings.Repeat("<a/>", 20_000), "exceeds 65536 bytes"},
		{"max-parts", strings.Repeat("<Part/>", 20_000), "exceeds 65536 bytes"},
		{"versions", strings.Repeat(" ", 200_000), "exceeds 147456 bytes"},
		{"versions", strings.Repeat("<Version/>", 100), "16 entries"},
		{"versions", "<Version>" + strings.Repeat("<a/>", 1000) + "</Version>", "16 entries"},
		{"versions", truncated, "do not advance"},
		{"uploads", truncated, "do not advance"},
	} {
		var answers atomic.Int64
		r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
			if q.URL.Query().Has(c.parameter) && answers.Add(1) < 10 {
				fmt.Fprint(w, "<Result>"+c.content+"</Result>")
			} else {
				pass.ServeHTTP(w, q)
			}
		})
		if _, err := r.forward.Sync(r.Context(), Request{Key: key}); !strings.Contains(fmt.Sprint(err), c.want) {
			r.Errorf("%s: got %v, want %q", c.parameter, err, c.want)
		}
	}
	r.b.heal()
	r.sync(r.forward, Request{Key: key})
	r.equal()
}

func TestAFullPageOfTheLongestKeysFits(t *testing.T) {
	entry := "<Version><Key>" + strings.Repeat("%01", 1024) + "</Key><VersionId>" + strings.Repeat("v", 1024) + "</VersionId>" +
		strings.Repeat("<Field>of an ordinary length</Field>", 16) + "</Version>"
	page := &http.Response{StatusCode: http.StatusOK,
		Body: io.NopCloser(strings.NewReader("<Result>" + strings.Repeat(entry, pageEntries) + "</Result>"))}
	if err := boundResponse(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/b?versions&encoding-type=url", nil), page); err != nil {
		t.Error(err)
	}
}

func TestAListingWithEverNewMarkersEnds(t *testing.T) {
	s := Store{transport: &transport{bounded: true}}
	ctx := s.listingContext(t.Context())
	for i := range maxListingPages + 1 {
		err := countPage(httptest.NewRequestWithContext(ctx, http.MethodGet, "/b?key-marker="+strconv.Itoa(i), nil))
		if (err != nil) != (i == maxListingPages) {
			t.Fatalf("page %d: %v", i, err)
		}
	}
}
