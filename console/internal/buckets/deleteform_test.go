package buckets

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"objstore/console/internal/ui"
)

// suspendedBucket answers for a bucket whose versioning is suspended. It has one object, dir/key,
// which was written in 2020 with the ETag "now".
type suspendedBucket struct{ writes string }

func (b *suspendedBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch query := r.URL.Query(); {
	case r.Method == http.MethodDelete || r.Method == http.MethodPut:
		b.writes += strings.TrimSpace(r.Method + " " + r.Header.Get("If-Match") + r.Header.Get("If-None-Match"))
	case r.Method == http.MethodHead && r.URL.Path == "/bucket/deleted" && !query.Has("versionId"):
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodHead:
		w.Header().Set("ETag", "now")
	case query.Has("versioning"):
		fmt.Fprint(w, "<Result><Status>Suspended</Status></Result>")
	case query.Get("prefix") == "denied":
		w.WriteHeader(http.StatusForbidden)
	default:
		fmt.Fprint(w, "<Result><Version><Key>dir/key</Key><VersionId>null</VersionId><ETag>now</ETag>"+
			"<LastModified>2020-06-01T00:00:00Z</LastModified></Version></Result>")
	}
}

func TestAFormDeletesOnlyWhatItsPageShowed(t *testing.T) {
	site, err := ui.NewSite(Section())
	if err != nil {
		t.Fatal(err)
	}
	const (
		before    = `&state={"Cutoff":"2019-01-01T00:00:00Z"}`
		after     = `&state={"Cutoff":"2021-01-01T00:00:00Z"}`
		undoable  = "&versioning=enabled"
		written   = ":time=1590969600000:etag=now"
		current   = "&newest=null:dir%252Fkey" + written
		unread    = "&denied=s3:GetObject"
		confirmed = "prefix=dir/&confirm=delete"
	)
	for name, c := range map[string]struct {
		action       func(*ui.Call, string) error
		form, writes string
	}{
		"an object":                {deleteObjects, "target=:dir/key:etag=old", "DELETE old"},
		"a delete shown as safe":   {deleteObjects, "target=:dir/key" + undoable, ""},
		"no key":                   {deleteObjects, "target=:", ""},
		"a null version":           {deleteObjects, "target=null:dir/key" + written, "DELETE now"},
		"the same bytes again":     {deleteObjects, "target=null:dir/key:time=1590969599999:etag=now", ""},
		"an unlisted object":       {deleteObjects, "target=:denied" + written, "DELETE now"},
		"a null marker":            {deleteObjects, "target=null:other:marker", `DELETE ""`},
		"a replaced null marker":   {deleteObjects, "target=null:dir/key:marker" + unread, ""},
		"an unchecked null marker": {deleteObjects, "target=null:denied:marker" + unread, ""},
		"an unread null marker":    {deleteObjects, "target=null:other:marker" + unread, "DELETE"},

		"restoring a version":     {restoreObject, "target=7:dir/key" + current, "PUT now"},
		"restoring a deleted key": {restoreObject, "target=7:deleted", "PUT *"},
		"restoring over a write":  {restoreObject, "target=7:dir/key&newest=8:dir%252Fkey", ""},
		"an unchecked restore":    {restoreObject, "target=7:denied", ""},
		"a marker under a write":  {restoreObject, "target=7:dir/key:marker&newest=7:dir%252Fkey:marker", ""},
		"removing a marker":       {restoreObject, "target=7:dir/key:marker" + current, "DELETE"},
		"a marker without an ID":  {restoreObject, "target=:dir/key:marker" + current, ""},
		"a restore shown as safe": {restoreObject, "target=7:dir/key" + current + undoable, ""},

		"a folder":                {deleteFolder, confirmed + after, "DELETE now"},
		"a folder's newer object": {deleteFolder, confirmed + before, ""},
		"a folder shown as safe":  {deleteFolder, confirmed + after + undoable, ""},
		"an unconfirmed folder":   {deleteFolder, "prefix=dir/" + after, ""},
		"a prefix":                {deleteFolder, "prefix=dir&confirm=delete" + after, ""},
	} {
		form, err := url.ParseQuery(c.form)
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/?"+form.Encode(), http.NoBody)
		r.PostForm = form
		bucket := &suspendedBucket{}
		err = c.action(&ui.Call{W: httptest.NewRecorder(), R: r, Site: site, Backend: &ui.Backend{S3: bucket},
			Memory: ui.NewBudget(48<<20).Reserve(t.Context(), ""),
			Viewer: &ui.Viewer{Can: func(action, _, _ string) bool { return action != form.Get("denied") },
				SwapNotice: func(string) string { return "" }},
		}, "bucket")
		if bucket.writes != c.writes {
			t.Errorf("%s: sent %q, want %q: %v", name, bucket.writes, c.writes, err)
		}
	}
}
