package parse

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

func TestPaths(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, Path, map[string]string{"/": "/", "a b//": "a b", "link/../d": "link/../d"}, map[string]string{" ": "only whitespace"})
	check(t, RemotePath, map[string]string{"/mnt/d1/": "/mnt/d1", "//mnt/./d1": "/mnt/d1"}, map[string]string{"d1": "absolute", "/a/../b": "symbolic"})
	if err := os.Mkdir("d ", 0o700); err != nil {
		t.Fatal(err)
	}
	if got, err := Path("d "); got != "d " {
		t.Errorf("an existing name became %q, %v", got, err)
	}
}

func TestTextEncodings(t *testing.T) {
	for _, raw := range []string{"a\nb", "a\r\nb", "a\rb", "a\nb\x00", "\ufeffa\r\n\ufeffb",
		"\xff\xfea\x00\r\x00\n\x00b\x00", "\xfe\xff\x00a\x00\n\x00b"} {
		if got, err := Text(strings.NewReader(raw)); err != nil || string(got) != "a\nb" {
			t.Errorf("%q: got %q, %v", raw, got, err)
		}
	}
	check(t, func(raw string) (int, error) {
		text, err := Text(strings.NewReader(raw))
		return len(text), err
	}, nil, map[string]string{"\xff\xfe\x00\x00a\x00\x00\x00": "save it as UTF-8", "hush\x00\x01": "save it as UTF-8",
		"a\x00\n\x00b\x00": "byte order mark", "\x00a\x00\n\x00b": "byte order mark"})
	if _, err := TextFile("/dev/zero"); err == nil || !strings.Contains(err.Error(), "/dev/zero: the file is larger") {
		t.Errorf("an endless file: %v", err)
	}
}

func TestTextReplacesNoCharacterOfASecret(t *testing.T) {
	const secret = "a\xff\xed\xa0\x80\ufffdb"
	for _, raw := range []string{secret, "\ufeff" + secret} {
		if got, err := Text(strings.NewReader(raw)); err != nil || string(got) != secret {
			t.Errorf("%q: got %q, %v", raw, got, err)
		}
	}
	for _, raw := range []string{"\xff\xfe\x00\xd8a\x00", "\xff\xfea\x00b"} { // half a surrogate pair, and half a code unit
		if got, err := Text(strings.NewReader(raw)); err == nil {
			t.Errorf("%q became %q", raw, got)
		}
	}
}

func TestTrimBOMRemovesOnlyOneMarkOfUTF8(t *testing.T) {
	for raw, want := range map[string]string{"": "", "\ufeff": "", "\ufeff\ufeffa": "\ufeffa", "\xff\xfea\x00": "\xff\xfea\x00"} {
		if got := TrimBOM(raw); got != want {
			t.Errorf("%q became %q", raw, got)
		}
	}
}

func FuzzText(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00\r\x00"))
	f.Add([]byte("token\n"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		text, err := Text(bytes.NewReader(raw))
		plain := !bytes.ContainsFunc(raw, func(r rune) bool { return r == 0 || r == '\r' || r > '~' })
		if bytes.ContainsAny(text, "\r\x00") || (plain && !bytes.Equal(text, raw)) {
			t.Fatalf("%q became %q, %v", raw, text, err)
		}
	})
}
