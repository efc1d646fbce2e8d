package oidc

import (
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"objstore/iam/oidc/oidctest"
)

// tokens returns a function that signs and verifies a token of the subject "pod".
func tokens(t *testing.T) func(claims) *Token {
	issuer := oidctest.New(t)
	v := must(New(Config{Issuer: issuer.URL, Keys: issuer.Keys()}, time.Now))
	return func(c claims) *Token { return must(v.Verify(t.Context(), issuer.Token("pod", c), audiences)) }
}

func TestAnUnverifiedAddressIsAbsent(t *testing.T) {
	token := tokens(t)
	for flag, counts := range map[any]bool{nil: true, true: true, "true": true, "True": true, 1: true,
		false: false, "false": false, "FALSE": false, 0: false, "": false, "no": false} {
		for _, name := range []string{"email", "phone_number", "https://example.net/email"} {
			c := claims{name: "a", name + "_verified": flag}
			if got := token(c).Values(name); (got != nil) != counts {
				t.Errorf("%#v offers %q", c, got)
			}
			if got := token(claims{"user": c}).Values("user." + name); (got != nil) != counts {
				t.Errorf("%#v, nested, offers %q", c, got)
			}
		}
		person := token(claims{"email": "boss@example.net", "email_verified": flag, "name": "Mallory", "phone_number": "1"})
		if got := person.Name(); (got == "boss@example.net") != counts || person.Values("phone_number") == nil {
			t.Errorf("with the flag %#v, the name is %q and the number %q", flag, got, person.Values("phone_number"))
		}
	}
}

func TestDescribeSaysWhatEachClaimOffers(t *testing.T) {
	token := tokens(t)(claims{"groups": []string{"/ml", "a\n\"b"}, "email": "a@example.net", "email_verified": false,
		"realm": claims{"id": 7}, "private": "not asked for"})
	got := token.Describe([]string{"email", "groups", "realm", "realm.id", "team"})
	const want = `"email" is unverified; "groups" has "/ml", "a\n\"b"; "realm" has no text, number or boolean; ` +
		`"realm.id" has "7"; "team" is absent`
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestDescribeIsBoundedAndOneClaimCannotFillIt(t *testing.T) {
	long := strings.Repeat("\x1b\u202e", 300)
	token := tokens(t)(claims{"groups": slices.Repeat([]string{"group"}, 500), "team": "ml", long: long})
	got := token.Describe([]string{"groups", long, "team"})
	if !strings.Contains(got, `"group" and 46`) || !strings.HasSuffix(got, `"...; "team" has "ml"`) {
		t.Errorf("got %s", got)
	}
	many := token.Describe(slices.Repeat([]string{long}, 4000))
	if !strings.HasSuffix(many, "; and 3994 more") {
		t.Errorf("got %s", many)
	}
	for _, text := range []string{got, many} {
		if len(text) > maxDescribed+maxDescribedValue || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Errorf("%d bytes: %+q", len(text), text)
		}
	}
}
