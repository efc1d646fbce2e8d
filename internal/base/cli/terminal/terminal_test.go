package terminal

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestControlCharactersBecomeText(t *testing.T) {
	for _, c := range []struct{ in, text, line, quoted string }{
		{"été/写真\ufffd", "été/写真\ufffd", "été/写真\ufffd", "été/写真\ufffd"},
		{"a\n\tb", "a\n\tb", `a\u000a\u0009b`, `"a\n\tb"`},
		{"\x1b[2J\r\x7f", `\u001b[2J\u000d\u007f`, `\u001b[2J\u000d\u007f`, `"\x1b[2J\r\x7f"`},
		{"\u009b\x9b", `\u009b\x9b`, `\u009b\x9b`, `"\u009b\x9b"`},
		{"\u202e\u2066\u2028", `\u202e\u2066\u2028`, `\u202e\u2066\u2028`, `"\u202e\u2066\u2028"`},
	} {
		got := [3]string{Text(c.in), Line(c.in), Quote(c.in)}
		if want := [3]string{c.text, c.line, c.quoted}; got != want {
			t.Errorf("%q: got %q, want %q", c.in, got, want)
		}
	}
}

func FuzzWriter(f *testing.F) {
	f.Add("a\u202eb\u009b\\\x7f😀\x1b", uint8(0))
	f.Add("\xe2\x80\xe2\x80\xae\xf0", uint8(1))
	f.Fuzz(func(t *testing.T, s string, step uint8) {
		var out strings.Builder
		w := NewWriter(&out)
		for rest := []byte(s + "\n"); len(rest) > 0; {
			n, err := w.Write(rest[:min(int(step)+1, len(rest))])
			if err != nil {
				t.Fatal(err)
			}
			rest = rest[n:]
		}
		if out.String() != Text(s)+"\n" {
			t.Errorf("in pieces: %q, at once: %q", out.String(), Text(s))
		}
		if line := Line(s); !utf8.ValidString(line) || strings.ContainsFunc(line, isControl) {
			t.Errorf("a control character is left in %q", line)
		}
		document, _ := json.Marshal(s)
		var back string
		err := json.Unmarshal([]byte(Text(string(document))), &back)
		if err != nil || (utf8.ValidString(s) && back != s) {
			t.Errorf("the JSON of %q reads as %q: %v", s, back, err)
		}
	})
}
