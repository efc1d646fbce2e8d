package oidc

import (
	"fmt"
	"strconv"
	"strings"
)

// Limits of Describe.
const (
	maxDescribed      = 1 << 10 // bytes in all
	minDescribedClaim = 128     // bytes that each described claim may take, however many there are
	maxDescribedName  = 64      // bytes
	maxDescribedValue = 100     // bytes
)

// unverified reports whether the claim is an email address or phone number that the provider does not
// vouch for (OpenID Connect Core, section 5.1). Many providers let users enter any address.
//
// The flag is a boolean, but some providers send it as text, so everything except a form of true counts
// as false. Without a flag the claim stands, because providers that manage their users' addresses send
// none. A nested or namespaced claim has its flag beside it, as in https://example.net/email_verified.
func (t *Token) unverified(name string) bool {
	if !strings.HasSuffix(name, "email") && !strings.HasSuffix(name, "phone_number") {
		return false
	}
	flag := lookup(t.claims, name+"_verified")
	if flag == nil {
		return false
	}
	verified, err := strconv.ParseBool(fmt.Sprint(flag))
	return err != nil || !verified
}

// Describe returns what the named claims offer to a role, for a log, such as
//
//	"email" is unverified; "groups" has "/ml", "/storage"; "team" is absent
//
// The text is one line of about 1 KiB at most. The claims share that room, so that a long list of groups
// does not hide the others.
func (t *Token) Describe(names []string) string {
	var parts []string
	left := maxDescribed
	for i, name := range names {
		if left < minDescribedClaim {
			parts = append(parts, fmt.Sprintf("and %d more", len(names)-i))
			break
		}
		part := t.describe(name, max(left/(len(names)-i), minDescribedClaim))
		parts = append(parts, part)
		left -= len(part) + len("; ")
	}
	return strings.Join(parts, "; ")
}

// describe lists as many of a claim's values as fit in room, and at least one.
func (t *Token) describe(name string, room int) string {
	text := quote(name, maxDescribedName)
	values := t.Values(name)
	switch {
	case lookup(t.claims, name) == nil:
		return text + " is absent"
	case t.unverified(name):
		return text + " is unverified"
	case len(values) == 0:
		return text + " has no text, number or boolean"
	}
	text += " has " + quote(values[0], maxDescribedValue)
	for i, value := range values[1:] {
		next := ", " + quote(value, maxDescribedValue)
		if len(text)+len(next) > room {
			return fmt.Sprintf("%s and %d more", text, len(values)-1-i)
		}
		text += next
	}
	return text
}

// quote returns text as a Go string literal, shortened to about limit bytes.
func quote(text string, limit int) string {
	quoted := strconv.Quote(text)
	if len(quoted) <= limit {
		return quoted
	}
	runes := []rune(text)
	runes = runes[:min(len(runes), limit)]
	for len(strconv.Quote(string(runes))) > limit {
		runes = runes[:len(runes)-1]
	}
	return strconv.Quote(string(runes)) + "..."
}
