package copier

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// The releases made these stamps for a copy whose key, header and tag are all one text.
func TestTheStampsOfEveryReleaseAreRecognized(t *testing.T) {
	const start = "1970-01-01T00:00:00.000Z null ccabf506087746e0 "
	for _, c := range []struct {
		release, text, stamp string
		written              bool
	}{
		{"0.5 and 0.6", "ké 😀\x01\xff", start + "4d4e90a7bb59090a ATTEMPT.source.0c7ecbe5 ae1e0eab01871e82", true},
		{"0.5", "k\U0001FAE9", start + "f229cb035096c0ba ATTEMPT.source.76a8dd6b 733eabe3d7c49575", false},
		{"0.6", "k\U0001FAE9", start + "7e372fa46327e739 ATTEMPT.source.18a1a271 00fb780a5c1fe65b", true},
	} {
		attributes := Attributes{Tags: map[string]string{c.text: c.text}}
		s := NewStamp(Version{ETag: "e", Modified: time.Unix(0, 0)}, attributes)
		s.Attempt, s.Source = "ATTEMPT", "source"
		s.headers = HeadersDigest(http.Header{"X-Amz-Meta-A": {c.text}})[:IDLength]
		if got := s.format("b", c.text, "e"); (got == c.stamp) != c.written {
			t.Errorf("%s: the new stamp is %s", c.release, got)
		}
		if s = parseStamp(c.stamp, "b", c.text, "e"); !s.madeWith(attributes) || s.madeWith(Attributes{}) {
			t.Errorf("%s: the stamp is read as %+v", c.release, s)
		}
		if s = parseStamp(c.stamp, "b", c.text+"2", "e"); s != (Stamp{}) {
			t.Errorf("%s: the stamp is valid for another key", c.release)
		}
	}
}

func TestAnOldDigestOfHeadersIsNoRewrite(t *testing.T) {
	const text = "k\U0001FAE9"
	for value, rewritten := range map[string]bool{text: false, text + "2": true} {
		store := func(*http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			w.Header().Set("ETag", `"e"`)
			w.Header().Set("Last-Modified", time.Unix(0, 0).UTC().Format(http.TimeFormat))
			w.Header().Set("X-Amz-Meta-A", value)
			w.Header().Set(StampHeader, "time null origin tags ATTEMPT.source.76a8dd6b "+Digest("bucket", "k", "e"))
			return w.Result(), nil
		}
		s, err := OpenStore(t.Context(), ErrDestination, Endpoint{URL: "http://store.invalid", Region: "r", Transport: roundTripper(store)}, true)
		if err != nil {
			t.Fatal(err)
		}
		l := &Inspected{Version: Version{ETag: "e"}}
		if err := (&Bucket{Store: s, Bucket: "bucket"}).ReadStamp(t.Context(), "k", l); err != nil || !l.Stamped() || l.Rewritten() != rewritten {
			t.Errorf("%q: %+v, %v", value, l, err)
		}
		s.Close()
	}
}
