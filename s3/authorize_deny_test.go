package s3

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/iam/policy"
	"objstore/internal/edge/batchget"
)

func TestABucketPolicyWithAVoidDenyIsRefused(t *testing.T) {
	s := startTeam(t)
	carol := s.cluster.AddUser("Carol", iam.Change{Attach: []string{"read-only"}})
	to := func(name string) string { return `"Principal":{"AWS":"arn:aws:iam:::user/` + name + `"}` }
	s.setBucketPolicy(denying("s3:*", "bucket/*", to("carol")))
	for statement, want := range map[string]string{
		denying("s3:GetObject", "bucket", toEveryone):                "arn:aws:s3:::bucket/*",
		denying("s3:GetObject", "bucket/secret/* ", toEveryone):      "a space",
		denying("s3:GetObject", "bucket/secret/*\u00a0", toEveryone): "no-break space",
		denying("s3:GetObject", "bucket/secret/*\u200b", toEveryone): "zero-width space",
		denying("s3:*", "bucket/*", to("Carol ")):                    "a space",
		denying("s3:*", "bucket/*", to("carlo")):                     "does not exist",
	} {
		if a := s.expect(s.root, "MalformedPolicy", "PUT /bucket?policy", policyWith(statement)); !strings.Contains(string(a.body), want) {
			t.Errorf("%s: %s", statement, a.body)
		}
	}
	s.expectRead(carol, 403, "key", "")
}

func TestTheCheckKnowsEachOperationsResource(t *testing.T) {
	for _, sample := range sampleRequests("id") {
		level := sample.op.level
		if sample.op.keysInBody() || sample.op.storesObject() {
			level = onObject
		}
		for resource, fits := range map[string]bool{"bucket": level == onBucket, "bucket/*": level == onObject} {
			_, err := iam.ParseSessionPolicy(policyWith(denying(sample.actions[0], resource)))
			if strings.HasPrefix(sample.op.action, "s3:") && (err == nil) != fits {
				t.Errorf("%s on %s: %v", sample.actions[0], resource, err)
			}
		}
	}
}

func TestADenyHoldsAgainstAGrantInABucketWithoutVersioning(t *testing.T) {
	s := startTeam(t)
	reader := s.cluster.AddUser("reader", iam.Change{Grant: []iam.Grant{{Bucket: "bucket"}}})
	s.setBucketPolicy(denying("s3:GetObject", "bucket/*", toEveryone), denying("s3:ListBucket", "bucket", toEveryone))
	s.expectRead(reader, 403, "key", "null")
	if a := s.expect(reader, "AccessDenied", "GET /bucket?versions", ""); !strings.Contains(a.element("Message"), "where s3:ListBucket is denied") {
		t.Errorf("got %s", a.body)
	}
	s.expectRead(s.root, 200, "key", "null")
	s.setBucketPolicy(denying("s3:GetObject s3:GetObjectVersion", "bucket/*", toEveryone))
	s.expectRead(s.root, 403, "key", "null")
}

func TestAnotherCaseOfATagNeverGainsAccess(t *testing.T) {
	s := startTeam(t)
	all := allowing("s3:*", "*")
	class := func(operator, value string) string { return onCondition(operator, "s3:ExistingObjectTag/Class", value) }
	users := []*iam.Identity{
		s.user(all, denying("s3:GetObject", "*", class("StringEquals", "secret"))),
		s.user(all, denying("s3:GetObject", "*", class("StringNotEquals", "public"))),
		s.user(allowing("s3:GetObject", "*", class("StringEquals", "public"))),
	}
	for tags, statuses := range map[string][]int{
		"class=secret": {403, 403, 403}, "class=public": {200, 403, 403}, "Class=public": {200, 200, 200},
		"Class=public&class=secret": {403, 200, 200},
	} {
		s.expect(s.root, "(200)", "PUT /bucket/key", "data", "x-amz-tagging", tags)
		for i, who := range users {
			s.expectRead(who, statuses[i], "key", "")
		}
	}
	writer := s.user(all, denying("s3:PutObject", "*", onCondition("StringEquals", "s3:RequestObjectTag/Class", "public")))
	s.expect(writer, "AccessDenied", "PUT /bucket/key", "", "x-amz-tagging", "CLASS=public")
}

// addBuckets adds the buckets t0-data, t1-data and so on. They can be listed, but not used.
func (s *teamServer) addBuckets(n int) {
	for i := range n {
		s.cluster.AddBucket(fmt.Sprintf("t%d-data", i), iam.RootID)
	}
	s.check(nil, s.store.publish(nil, nil))
}

// costlyCondition returns a condition that fails for the User-Agent, after most of the steps that one
// decision may take.
func costlyCondition() (condition, agent string) {
	return onCondition("StringLike", "aws:UserAgent", "*"+strings.Repeat("b", 15_000)), strings.Repeat("a", 4000)
}

func TestAllDecisionsOfARequestShareOneBudget(t *testing.T) {
	s := startTeam(t)
	s.addBuckets(100)
	condition, agent := costlyCondition()
	who := s.user(allowing("s3:*", "*"), denying("s3:*", "*", condition))
	s.expect(who, "(200)", "GET /?max-buckets=10", "", "User-Agent", agent)
	wildcards := s.user(allowing("s3:ListAllMyBuckets", "*"), allowing("s3:ListBucket s3:GetBucketLocation", "*",
		onCondition("StringLike", "aws:UserAgent", "*"+strings.Repeat("?", 1500)+"x")))
	deletion := "<Delete>" + strings.Repeat("<Object><Key>absent</Key></Object>", 100) + "</Delete>"
	batch := s.encode(batchOf(strings.Fields(strings.Repeat("key ", 100))...))
	for name, a := range map[string]answer{
		"one long decision": s.expect(wildcards, "AccessDenied", "GET /", "", "User-Agent", agent[:2500]),
		"ListBuckets":       s.expect(who, "AccessDenied", "GET /", "", "User-Agent", agent),
		"DeleteObjects":     s.send(t, s.build(who, "POST /bucket?delete", deletion, "User-Agent", agent)),
		"batched GET":       s.send(t, s.build(who, "POST /bucket?"+batchget.Query, batch, "User-Agent", agent)),
	} {
		if !strings.Contains(string(a.body), policy.ErrTooMuchWork.Error()) {
			t.Errorf("%s: %.300s", name, a.body)
		}
	}
}

//test:race-soak
func TestCostlyBucketPoliciesDoNotFailTheListOfOthers(t *testing.T) {
	s := startTeam(t)
	s.addBuckets(100)
	condition, agent := costlyCondition()
	for i := range 100 {
		if i == 99 { // the last in the list
			condition = onCondition("NotIpAddress", "aws:SourceIp", "127.0.0.0/8")
		}
		name := fmt.Sprintf("t%d-data", i)
		s.check(nil, s.cluster.Authority.SetBucketPolicy(t.Context(), name, policyWith(denying("s3:*", name, toEveryone, condition))))
	}
	list := string(s.expect(s.user(allowing("s3:*", "*")), "(200)", "GET /", "", "User-Agent", agent).body)
	if !strings.Contains(list, "t99-data") || strings.Contains(list, "t98-data") {
		t.Errorf("the list ends with %s", list[max(0, len(list)-400):])
	}
}

func TestListBucketsStopsWhenItsClientHasGone(t *testing.T) {
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	decisions := 0 // each reads the clock once
	s := startTeamWith(t, Config{}, iamtest.Options{Now: func() time.Time {
		decisions++
		if decisions == 10 {
			leave()
		}
		return time.Now()
	}})
	s.addBuckets(50)
	who := s.user(allowing("s3:*", "*", onCondition("DateGreaterThan", "aws:CurrentTime", "2000")))
	r := s.build(who, "GET /", "").WithContext(ctx)
	r.Body = http.NoBody
	s.Config.Handler.ServeHTTP(httptest.NewRecorder(), r)
	if decisions != 10 {
		t.Errorf("%d decisions, but the client left during the tenth", decisions)
	}
}
