package migrate

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"objstore/copier"
	"objstore/internal/edge/sigv4"
)

// cannedKey is one key whose versions have been inspected already. Its stores give fixed answers:
// the destination accepts deletes, but its listing never changes.
type cannedKey struct {
	*keySync
	here         []*local
	sourceStatus int    // of a HEAD for any version
	deleteStatus int    // at the destination
	stamp        string // in a HEAD at the destination
	writes       string // the IDs of the removed versions, and + for a new marker
}

func newCannedKey(t *testing.T, src, dst string, o Options) *cannedKey {
	c := &cannedKey{here: copiesOf(dst), sourceStatus: http.StatusNotFound, deleteStatus: http.StatusNoContent}
	store, err := copier.OpenStore(t.Context(), copier.ErrSource, copier.Endpoint{URL: "http://127.0.0.1", Transport: c,
		Region: "us-east-1", Credentials: sigv4.Credentials{AccessKey: "key", SecretKey: "secret"}}, false)
	if err != nil {
		t.Fatal(err)
	}
	o.Buckets = []string{"old"}
	b := &bucketSync{name: "old",
		migration: &migration{Options: o, source: store, log: newRecorder(nil), stop: func(error) {}},
		src:       copier.Bucket{Store: store, Bucket: "old", Versioned: true},
		dst:       copier.Bucket{Store: store, Bucket: "new", Versioned: true}}
	c.keySync = b.newKeySync(pair{key: "key", src: originals(src)})
	for _, l := range c.here {
		l.checked = true
		c.known[l.Origin()] = l
		c.pair.dst = append(c.pair.dst, l.Version)
	}
	return c
}

func (c *cannedKey) RoundTrip(q *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
	switch {
	case q.URL.Path == "/":
		w.Body.WriteString("<ListAllMyBucketsResult/>")
	case q.URL.Path == "/old/key":
		w.WriteHeader(c.sourceStatus)
	case q.Method == http.MethodHead:
		w.Header().Set("Etag", c.here[0].ETag)
		w.Header().Set(copier.StampHeader, c.stamp)
	case q.Method == http.MethodDelete:
		c.writes += cmp.Or(q.URL.Query().Get("versionId"), "+")
		w.WriteHeader(c.deleteStatus)
	default:
		w.Body.WriteString("<ListVersionsResult>")
		for i, l := range slices.Backward(c.here) {
			fmt.Fprintf(w.Body, "<Version><Key>key</Key><VersionId>%s</VersionId><ETag>%s</ETag>"+
				"<IsLatest>%t</IsLatest></Version>", l.ID, l.ETag, i == len(c.here)-1)
		}
		w.Body.WriteString("</ListVersionsResult>")
	}
	response := w.Result()
	response.Request = q
	return response, nil
}

func TestARunRemovesOrHidesOnlyWhatItsFlagsAndTheSourceAllow(t *testing.T) {
	var (
		none      Options
		remove    = Options{Delete: true}
		overwrite = Options{Overwrite: true}
		bypass    = Options{Delete: true, BypassGovernance: true}
		all       = Options{Delete: true, Overwrite: true, BypassGovernance: true}
	)
	// The edits concern the oldest version here.
	asIs := func(*cannedKey) {}
	otherSource := func(c *cannedKey) {
		c.here[0].otherSource = true
		c.here[0].ETag = "other" // with equal content, it would count as the copy
	}
	differs := func(c *cannedKey) { c.here[0].differs = true }
	held := func(c *cannedKey) { c.here[0].Attrs.Hold = true }
	tagged := func(c *cannedKey) { c.here[0].Attrs.Tags = map[string]string{"set": "here"} }
	retainedHere := func(c *cannedKey) { c.here[0].Attrs.Mode = "GOVERNANCE" }
	retainedThere := func(c *cannedKey) {
		retainedHere(c)
		c.here[0].Stamp = copier.NewStamp(c.here[0].Version, c.here[0].Attrs)
	}
	rewritten := func(c *cannedKey) {
		c.stamp = "time a origin attributes attempt..other " + copier.Digest("new", "key", c.here[0].ETag)
		delete(c.known, c.here[0].Origin())
	}
	taggedWithoutVersioning := func(c *cannedKey) {
		tagged(c)
		c.dst.Versioned = false
	}
	sourceAnswers := func(status int) func(*cannedKey) {
		return func(c *cannedKey) { c.sourceStatus = status }
	}
	bucketGone := func(c *cannedKey) { c.created = "earlier" }
	writesDenied := func(c *cannedKey) { c.deleteStatus = http.StatusForbidden }
	const unlisted = "changed while it was copied" // the canned listing never shows a new marker

	for name, c := range map[string]struct {
		src, dst    string
		options     Options
		edit        func(*cannedKey)
		writes, err string
	}{
		"a stale copy":               {"b", "ab", none, asIs, "", ""},
		"a stale copy with --delete": {"b", "ab", remove, asIs, "a", ""},
		"a dry run":                  {"b", "ab", Options{Delete: true, DryRun: true}, asIs, "", ""},
		"an unlisted original":       {"b", "ab", all, sourceAnswers(http.StatusOK), "", "does not list"},
		"an unreadable original":     {"b", "ab", all, sourceAnswers(http.StatusForbidden), "", "Denied"},
		"a replaced bucket":          {"b", "ab", all, bucketGone, "", "replaced or removed"},

		"a legal hold":                 {"b", "a-b", all, held, "", ""},
		"a copied retention":           {"b", "ab", remove, retainedThere, "", ""},
		"a copied retention, bypassed": {"b", "ab", bypass, retainedThere, "a", ""},
		"a user's retention":           {"b", "ab", bypass, retainedHere, "", ""},
		"a user's retention, bypassed": {"b", "ab", all, retainedHere, "a", ""},

		"a user's version and marker":       {"b", "!-b", remove, asIs, "", ""},
		"a user's version with --overwrite": {"b", "!b", overwrite, asIs, "!", ""},
		"a user's key":                      {"", "!", all, asIs, "", ""},
		"a user's headers":                  {"b", "ab", remove, rewritten, "", ""},
		"another source's version":          {"b", "ab", all, otherSource, "", ""},

		"a write that fails":         {"-", "a", all, writesDenied, "+", "403"},
		"a write that is not listed": {"-", "a", all, asIs, "+", unlisted},
		"hiding a user's version":    {"-", "!", none, asIs, "", "written or deleted here"},
		"hiding it with --overwrite": {"-", "!", overwrite, asIs, "+", unlisted},
		"hiding another source's":    {"-", "a", all, otherSource, "", "another source"},
		"a wrong copy":               {"a", "a", none, differs, "", "differ from the source's"},
		"a locked, misplaced copy":   {"-a", "a", all, held, "", "legal hold"},
		"replacing a user's tags":    {"-", "a", none, taggedWithoutVersioning, "", "its tags"},
	} {
		t.Run(name, func(t *testing.T) {
			key := newCannedKey(t, c.src, c.dst, c.options)
			c.edit(key)
			err := key.sync(t.Context())
			if key.writes != c.writes || !strings.Contains(fmt.Sprint(err), cmp.Or(c.err, "<nil>")) {
				t.Errorf("wrote %q with the error %v, want %q and %q", key.writes, err, c.writes, c.err)
			}
		})
	}
}

// A redundant copy is removed without any flag.
func TestAnOverwrittenNullVersionIsRedundantOnlyIfNeitherStoreWouldKeepIt(t *testing.T) {
	for _, c := range []struct{ suspended, held, redundant bool }{
		{suspended: true, redundant: true},
		{suspended: true, held: true},
		{suspended: false},
	} {
		old := copiesOf("a")
		old[0].Stamp.ID = copier.NullVersion
		old[0].Attrs.Hold = c.held
		p := planRules{replacesNull: c.suspended}.makePlan([]copier.Version{{ID: copier.NullVersion}}, old)
		if (p.redundant != nil) != c.redundant {
			t.Errorf("%+v: redundant %q, stale %q", c, spell(p.redundant), spell(p.stale))
		}
	}
}
