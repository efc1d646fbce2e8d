package policy

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
)

func TestWildcardsMatchAsRegularExpressionsDo(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	random := func(alphabet ...string) string {
		var b strings.Builder
		for range rng.IntN(7) {
			b.WriteString(alphabet[rng.IntN(len(alphabet))])
		}
		return b.String()
	}
	toRegexp := strings.NewReplacer("${*}", `\*`, "*", ".*", "?", ".")
	matches := 0
	for range 2000 {
		text := random("a", "a", "語", "\n", "*", "*", "?", "${*}")
		p, err := parsePattern(text, syntax{wildcards: true, variables: true})
		if err != nil {
			t.Fatal(err)
		}
		re := regexp.MustCompile("(?s)^" + toRegexp.Replace(text) + "$")
		for range 30 {
			s := random("a", "a", "a", "語", "\n", "*", "\xff")
			want := re.MatchString(s)
			if match(p, s) != want || match(p, []byte(s)) != want {
				t.Fatalf("%q on %q: want %v", text, s, want)
			}
			if want {
				matches++
			}
		}
	}
	if matches < 3000 {
		t.Errorf("only %d texts matched", matches)
	}
}

// A matcher that retries every * would not finish this.
func TestManyWildcardsDoNotTakeExponentialTime(t *testing.T) {
	p, err := parsePattern(strings.Repeat("*a", 500)+"b", syntax{wildcards: true})
	if err != nil || match(p, strings.Repeat("a", 1024)) || !match(p, strings.Repeat("a", 1023)+"b") {
		t.Errorf("wrong result, or %v", err)
	}
}
