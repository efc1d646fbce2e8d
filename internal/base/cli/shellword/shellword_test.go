package shellword

import (
	"os/exec"
	"strings"
	"testing"
)

func TestAShellReadsBackOneUnchangedWord(t *testing.T) {
	for _, word := range []string{"", "n3", "/mnt/my drive", "it's", "$HOME", "a;true", "*", "~", `a\b"`, "a\ttrue"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "set -- "+Quote(word)+`; printf %s "$#:$1"`).Output()
		if err != nil || string(out) != "1:"+word {
			t.Errorf("%q: the shell read %q: %v", word, out, err)
		}
	}
}

func TestLiteralTakesOnlyWhatAShellLeavesAsItIs(t *testing.T) {
	for _, word := range []string{"a+b/c=", "a#b", "a~*?[b]{c,d}!%^", `'$a # b'`, `'it'\''s'`, `"a # b's"`, `''`, "ф"} {
		got, err := Literal(word)
		out, shellErr := exec.CommandContext(t.Context(), "sh", "-c", "X="+word+`; printf %s "$X"`).Output()
		if err != nil || shellErr != nil || got != string(out) {
			t.Errorf("%s: got %q, %v; the shell read %q, %v", word, got, err, out, shellErr)
		}
	}
	for _, word := range []string{"${A}", "$A", "a$$b", `"$A"`, "$(a)", "`a`", "\"`a`\"", "a # b", "a\t#b", `'a' # b`, `'a' # 'b'`, `"a" # "b"`,
		`'a'$B'c'`, `$'a'`, `a\`, `"a\"b"`, `'a`, `"`, "a;", "a&b", "<secret>", "#a", "~/a", "‘a’", "{{secret}}", `"{{ a }}"`, "%SECRET%"} {
		if got, err := Literal(word); err == nil {
			t.Errorf("%s is read as %q", word, got)
		}
	}
}

func TestHasReference(t *testing.T) {
	for text, want := range map[string]bool{"${a}": true, "x-${A:-b}": true, "$(cat file)": true, "$ROOT_PASSWORD": true, "{{ secret }}": true, "a%B%": false,
		"pa$$word": false, "$ecret#1": false, "A$B": false, "a${b": false} {
		if HasReference(text) != want {
			t.Errorf("%s: want %t", text, want)
		}
	}
}

func FuzzLiteral(f *testing.F) {
	f.Add(`it's $a # '\''`)
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := Literal(Quote(text)); err != nil || got != text {
			t.Errorf("%q is read back as %q: %v", text, got, err)
		}
		if got, _ := Literal(text); strings.ContainsAny(got, "$`") && text[0] != '\'' {
			t.Errorf("%q is accepted", text)
		}
	})
}
