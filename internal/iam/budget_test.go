package iam_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"objstore/internal/iam"
	"objstore/internal/iam/iamtest"
	"objstore/internal/iam/policy"
)

type longValues struct{}

func (longValues) Values(string) ([]string, error) { return []string{strings.Repeat("a", 4000)}, nil }

// An admin request is one decision, but a user can have hundreds of policies through its groups.
func TestThePoliciesOfOneDecisionShareABudget(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	var names, groups []string
	for i := range 10 {
		names, groups = append(names, fmt.Sprint("p", i)), append(groups, fmt.Sprint("g", i))
		must(t, c.Authority.PutPolicy(t.Context(), names[i], document(
			`"Effect":"Allow","Action":"admin:*","Condition":{"StringNotLike":{"aws:UserAgent":"*`+strings.Repeat("b", 15_000)+`"}}`)))
	}
	for _, name := range groups {
		_, err := c.Authority.CreateGroup(t.Context(), name, attach(names...))
		must(t, err)
	}
	req := &iam.Request{Action: "admin:GetInfo", Context: longValues{}}
	must(t, c.Authority.Authorize(t.Context(), c.AddUser("few", attach(names...)), req))
	if err := c.Authority.Authorize(t.Context(), c.AddUser("many", iam.Change{Join: groups}), req); !errors.Is(err, policy.ErrTooMuchWork) {
		t.Errorf("got %v", err)
	}
}

// BenchmarkSurvey makes the decisions of ListBuckets for 20,000 buckets and five policies of 160.
func BenchmarkSurvey(b *testing.B) {
	c := iamtest.New(b, iamtest.Options{})
	var names []string
	for p := range 5 {
		var statements []string
		for i := range 160 {
			statements = append(statements, fmt.Sprintf(
				`"Effect":"Allow","Action":"s3:*","Resource":["arn:aws:s3:::team-%d","arn:aws:s3:::team-%[1]d/*"]`, p*160+i))
		}
		names = append(names, fmt.Sprint("p", p))
		must(b, c.Authority.PutPolicy(b.Context(), names[p], document(statements...)))
	}
	who := c.AddUser("alice", attach(names...))
	for b.Loop() {
		req, allowed := &iam.Request{Optional: true, Survey: true, Budget: new(policy.Budget)}, 0
		for i := 19_999; i >= 0; i-- {
			req.Bucket = fmt.Sprint("team-", i)
			for _, req.Action = range []string{"s3:ListBucket", "s3:GetBucketLocation"} {
				if c.Authority.Authorize(b.Context(), who, req) == nil {
					allowed++
					break
				}
			}
		}
		if allowed != 800 {
			b.Fatalf("%d buckets are allowed", allowed)
		}
	}
}
