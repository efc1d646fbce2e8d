package policy

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

func mustParse(t *testing.T, statements []string) *Policy {
	t.Helper()
	p, err := Parse([]byte(`{"Version":"2012-10-17","Statement":[`+strings.Join(statements, ",")+`]}`), Identity, "")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestTheIndexChangesNoDecision(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	random := func(least, most int, alphabet ...string) (text string) {
		for range least + rng.IntN(most-least+1) {
			text += alphabet[rng.IntN(len(alphabet))]
		}
		return text
	}
	resource := func() string { return resourcePrefix + random(1, 4, "a", "a", "b", "/", "*", "?", "${s3:prefix,'a'}") }
	seen := map[Decision]int{}
	for range 500 {
		var statements []string
		for range 3 {
			statements = append(statements, fmt.Sprintf(`{"Effect":%q,"Action":"*","%sResource":[%q,%q]}`,
				random(1, 1, "Allow", "Deny"), random(0, 1, "", "", "Not"), resource(), resource()))
		}
		indexed := mustParse(t, statements)
		plain := *indexed
		plain.index = newIndex(Bucket, plain.statements)
		for range 40 {
			req := &Request{Action: "s3:GetObject", Bucket: random(0, 3, "a", "b"), Key: random(0, 2, "a", "/")}
			want, _ := plain.Evaluate(req)
			if got, err := indexed.Evaluate(req); got != want || err != nil {
				t.Fatalf("%s on %+v: %v, %v; want %v", statements, req, got, err, want)
			}
			seen[want]++
		}
	}
	if min(seen[NotApplicable], seen[Allow], seen[Deny]) < 1000 {
		t.Errorf("one-sided decisions: %v", seen)
	}
}

func TestOrdinaryPoliciesUseLittleOfABudget(t *testing.T) {
	for _, suffix := range []string{"-data", "-*"} {
		req, allowed := &Request{Action: "s3:ListBucket", Budget: new(Budget)}, 0
		for first := 0; first < 800; first += 160 {
			var statements []string
			for i := range 160 {
				statements = append(statements, fmt.Sprintf(`{"Effect":"Allow","Action":"s3:List*","Resource":"arn:aws:s3:::t%d%s"}`, first+i, suffix))
			}
			p := mustParse(t, statements)
			for i := range 20_000 {
				req.Bucket = fmt.Sprintf("t%d-data", i)
				if decision, _ := p.Evaluate(req); decision == Allow {
					allowed++
				}
			}
		}
		if spent := req.Budget.own.Load(); allowed != 800 || spent > requestSteps/20 {
			t.Errorf("%s: %d buckets allowed in %d steps", suffix, allowed, spent)
		}
	}
}
