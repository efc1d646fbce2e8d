package s3

import (
	"encoding/xml"
	"net/url"
	"strings"
	"testing"
)

// unfit has texts that XML 1.0 cannot hold.
var unfit = []string{"a\x00", "a\x01\t", "\x1f", "\ufffe", "\uffff", "a\xff", "\xef\xbf", "\xef\xbf\xe7", "\xed\xa0\x80"}

func FuzzAnElementIsExactOrAbsent(f *testing.F) {
	for _, text := range append([]string{"plain", "\t\n\r\x7f\u0085\ufffd", "&#x1;"}, unfit...) {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		x := newXML()
		defer x.release()
		x.open("Error")
		x.elem("Key", text)
		x.message(text)
		x.close("Error")
		var got struct{ Key, Message *string }
		if err := xml.Unmarshal(x.b, &got); err != nil || got.Message == nil {
			t.Fatalf("%q: %v", x.b, err)
		}
		// The library's encoder also replaces exactly what XML cannot hold.
		encoded, _ := xml.Marshal(text)
		var want string
		if err := xml.Unmarshal(encoded, &want); err != nil || *got.Message != want {
			t.Fatalf("the message is %q, want %q: %v", *got.Message, want, err)
		}
		if fits := want == text; fits != (got.Key != nil) || (fits && *got.Key != text) {
			t.Errorf("%q became %q", text, x.b)
		}
	})
}

func TestAnSTSErrorThatRepeatsTheRequestIsStillXML(t *testing.T) {
	s := startBrowserServer(t, Config{})
	for _, text := range append([]string{"plain"}, unfit...) {
		for _, start := range []string{"Action=", "Action=AssumeRole&Policy=", "Action=AssumeRole&PolicyArns.member.1.arn="} {
			a := s.callSTS(t, s.rootKey(), "", start+url.QueryEscape(text))
			var got struct {
				Error struct{ Code, Message string }
			}
			if err := xml.Unmarshal(a.body, &got); err != nil || got.Error.Code == "" || got.Error.Message == "" {
				t.Errorf("%s%q: %v: %q", start, text, err, a.body)
			}
		}
	}
}

func TestAnErrorThatRepeatsTheRequestIsStillXML(t *testing.T) {
	ts := start(t, Config{})
	for _, text := range append([]string{"plain"}, unfit...) {
		escaped := url.QueryEscape(text)
		for _, target := range []string{"/bucket/" + escaped, "/x" + escaped + "/key", "/bucket?max-keys=" + escaped,
			"/bucket/key?versionId=" + escaped, "/bucket/key?uploadId=" + escaped, "/bucket/key?partNumber=" + escaped} {
			a := ts.do(t, "GET", target, nil)
			var got struct{ Code, Message string }
			if err := xml.Unmarshal(a.body, &got); err != nil || got.Code == "" || got.Message == "" {
				t.Errorf("GET %s: %v: %q", target, err, a.body)
			}
		}
	}
	if a := ts.do(t, "GET", "/bucket/plain", nil); !strings.Contains(string(a.body), "<Key>plain</Key>") {
		t.Errorf("an ordinary key is missing: %s", a.body)
	}
}
