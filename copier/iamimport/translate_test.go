package iamimport

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/iam/policy"
)

// doc returns a policy. Each statement is "EFFECT ACTION RESOURCE [CONDITION]"; ! negates an element.
func doc(statements ...string) string {
	var list []string
	for _, s := range statements {
		f := append(strings.SplitN(s, " ", 4), "")
		s = fmt.Sprintf(`{"Effect":%q,"Action":"s3:%s","Resource":"arn:aws:s3:::%s","Condition":{%s}}`, f[0], f[1], f[2], f[3])
		list = append(list, strings.NewReplacer(`"Action":"s3:!`, `"NotAction":"s3:`,
			`"Resource":"arn:aws:s3:::!`, `"NotResource":"arn:aws:s3:::`).Replace(s))
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(list, ",") + "]}"
}

// The translations that a real MinIO can confirm are tested in e2e/migrate.
func TestWhatCannotBeTranslatedFailsClosedAndIsReported(t *testing.T) {
	const all, ldap = "Allow * *", ` "StringEquals":{"ldap:user":"x"}`
	for _, c := range []struct{ policy, own, refused, allowed, note string }{
		{doc(all, "Deny GetObject data/a*"+ldap), "", "a", "b", "Deny applies without it"},
		{doc("Allow GetObject data/b", "Allow GetObject data/a"+ldap), "", "a", "b", "Allow is left out"},
		{doc(all, "Deny GetObject data/a/${jwt:sub}"), "", "a/x", "b", "more is refused"},
		{doc(all, "Deny GetObject !data/${jwt:sub}"), "", "a", "", "is left out"},
		{doc("Allow GetObject data/${jwt:sub}"), "", "a", "", "is left out"},
		{doc("Allow GetObject !data/a${jwt:sub}"), "", "ax", "b", "more is refused"},
		{doc(all, `Deny GetObject data/a*\u0020`), "", "ax ", "b", "more is refused"},
		{doc(all, "Deny GetObject Data/*"), "", "", "a", "matches no bucket"},
		{doc(all, "Deny GetObject data?a"), "", "a", "b", ""},
		{doc(all, "Deny !PutObject data/a", "Deny !GetObject data/b"), "", "a", "b", ""},
		{doc(all, `Deny * data/* "StringLike":{"s3:prefix":"a*"}`), "", "", "a", "never have that key"},
		{doc(`Allow GetObject * "StringEquals":{"aws:Referer":"${aws:username}"}`), "", "a", "", ""},
		{strings.Replace(doc(all), "Condition", "Unless", 1), "", "a", "", "denies everything"},
		{doc("Allow * !data/a*"), doc("Allow * data/*x", "Allow * data/b"), "ax", "b", "fewer rights"},
		{doc("Allow * !data/a*"), doc("Allow * !data/c*"), "a", "b", ""},
	} {
		var tr translator
		rules := tr.rules([]byte(c.policy))
		if c.own != "" {
			rules = tr.intersect(rules, tr.rules([]byte(c.own)))
		}
		document := encode("", tr.statements(append(rules, tr.rules([]byte(doc("Allow * other")))...))...)
		must(t, tr.check(document))
		p, err := policy.Parse(document, policy.Identity, "")
		must(t, err)
		for key, want := range map[string]bool{c.refused: false, c.allowed: true} {
			got, err := p.Evaluate(&policy.Request{Action: "s3:GetObjectVersion", Bucket: "data", Key: key})
			if err != nil || (key != "" && (got == policy.Allow) != want) {
				t.Errorf("%s\nbecame %s\nwhich says %v, %v for %q", c.policy, document, got, err, key)
			}
		}
		exact := slices.Contains([]string{"", "matches no bucket", "never have that key"}, c.note)
		if slices.ContainsFunc(tr.notes, func(n Note) bool { return n.Skipped }) == exact {
			t.Errorf("%s: notes %v, but only lost rights count as not carried over", c.policy, tr.notes)
		}
		if !strings.Contains(fmt.Sprint(tr.notes), c.note) || (c.note == "" && len(tr.notes) > 0) {
			t.Errorf("%s: notes %v, want %q", c.policy, tr.notes, c.note)
		}
	}
}

// words returns all texts of up to n characters.
func words(alphabet string, n int) []string {
	list := []string{""}
	for i := 0; len(list[i]) < n; i++ {
		for _, c := range alphabet {
			list = append(list, list[i]+string(c))
		}
	}
	return list
}

func TestAnIntersectionMatchesWhatBothPatternsMatch(t *testing.T) {
	patterns, texts := words("ab*?", 3), words("ab", 5)
	for _, a := range patterns {
		for _, b := range patterns {
			both, _ := intersectPatterns(a, b)
			for _, text := range texts {
				got := slices.ContainsFunc(both, func(p string) bool { return match(p, text) })
				if got != (match(a, text) && match(b, text)) {
					t.Fatalf("%q and %q give %q, which is wrong for %q", a, b, both, text)
				}
			}
		}
	}
	if _, ok := intersectPatterns(strings.Repeat("*a", 40), strings.Repeat("*b", 40)); ok {
		t.Error("the work has no bound")
	}
}

func FuzzBucketPolicy(f *testing.F) {
	seed := doc("Allow * dat*", `Deny Get* !data/a?* "StringNotLike":{"aws:Referer":["x*",""]}`)
	f.Add([]byte(strings.ReplaceAll(seed, `"Effect"`, `"Principal":{"AWS":["*"]},"Effect"`)))
	f.Fuzz(func(t *testing.T, data []byte) {
		translated, _ := BucketPolicy("data", data)
		parsed, _ := decode(translated)
		for _, s := range parsed.Statement {
			if !slices.Equal(s.Condition["StringEquals"]["aws:PrincipalType"], []string{"Anonymous"}) {
				t.Errorf("a statement applies to users: %s", translated)
			}
		}
	})
}
