package httpserver

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/iamtest"
)

func TestAPageThatHasSpentItsBudgetLeavesDecisionsToTheAPI(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	err := c.Authority.PutPolicy(t.Context(), "costly", `{"Statement":{"Effect":"Allow","Action":"*","Resource":"*",
		"Condition":{"StringLike":{"aws:UserAgent":"*`+strings.Repeat("b", 15_000)+`"}}}}`)
	if err != nil {
		t.Fatal(err)
	}
	who, can := c.AddUser("alice", iam.Change{Attach: []string{"costly"}}), offeredBy(c.Authority)
	r := withPolicyBudget(httptest.NewRequest(http.MethodGet, "/", nil))
	r.Header.Set("User-Agent", strings.Repeat("a", 4000))
	decided := 0
	for range 1000 {
		if !can(r, who, "s3:GetObject", "bucket", "key") {
			decided++
		}
	}
	if decided == 0 || decided > 100 {
		t.Errorf("%d of 1000 costly questions were decided", decided)
	}
}
