package console

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestDeletingAFolderKeepsWhatIsWrittenAfterItsListing(t *testing.T) {
	f := newFixture(t, false)
	cookie, token := f.signIn(f.iam.Root())
	f.serve = func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			const object = `<Contents><Key>d/%s</Key><ETag>"old"</ETag></Contents>`
			fmt.Fprintf(w, "<ListBucketResult>"+object+object+object+"</ListBucketResult>", "gone", "replaced", "same")
		case r.Header.Get("If-Match") != `"old"`:
			t.Errorf("%s was deleted whatever it holds", r.URL.Path)
		case r.URL.Path == "/data/d/gone":
			http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
		case r.URL.Path == "/data/d/replaced":
			w.WriteHeader(http.StatusPreconditionFailed)
		}
	}
	form := url.Values{"csrf": {token}, "confirm": {"delete"}, "state": {`{"Cutoff":"2001-01-01T00:00:00Z"}`}}
	w := f.send(http.MethodPost, "/console/folder/delete?bucket=data&prefix=d/", form, cookie)
	for _, want := range []string{"deleted 1 object.", "Kept 1 object written after"} {
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("status %d, want %q in:\n%s", w.Code, want, w.Body)
		}
	}
}
