package iam_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/iam/policy"
	"objstore/internal/oerr"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantKind(t *testing.T, err error, kind oerr.Kind) {
	t.Helper()
	if err == nil || !oerr.Is(err, kind) {
		t.Fatalf("got %v, want %s", err, kind)
	}
}

func document(statements ...string) string {
	return `{"Version":"2012-10-17","Statement":[{` + strings.Join(statements, "},{") + `}]}`
}

func onData(effect, action string) string {
	return document(`"Effect":"` + effect + `","Principal":"*","Action":"` + action + `","Resource":["arn:aws:s3:::data","arn:aws:s3:::data/*"]`)
}

// request reads "action bucket/key".
func request(text string) *iam.Request {
	action, resource, _ := strings.Cut(text, " ")
	bucket, key, _ := strings.Cut(resource, "/")
	return &iam.Request{Action: action, Bucket: bucket, Key: key}
}

// expect checks requests. Those that start with "!" must be denied, and the others allowed.
func expect(t *testing.T, c *iamtest.Cluster, who *iam.Identity, requests ...string) {
	t.Helper()
	for _, r := range requests {
		text, denied := strings.CutPrefix(r, "!")
		if err := c.Authority.Authorize(t.Context(), who, request(text)); denied != (err != nil) || (denied && !oerr.Is(err, oerr.PermissionDenied)) {
			t.Errorf("%s: got %v", r, err)
		}
	}
}

func withBucket(t testing.TB, options iamtest.Options) *iamtest.Cluster {
	c := iamtest.New(t, options)
	c.AddBucket("data", iam.RootID)
	return c
}

func attach(names ...string) iam.Change { return iam.Change{Attach: names} }

func TestGrantsAndBuiltInPolicies(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	never := []string{"!s3:DeleteObjectVersion data/k", "!s3:BypassGovernanceRetention data/k", "!s3:PutObjectRetention data/k",
		"!s3:PutBucketPolicy data", "!s3:PutLifecycleConfiguration data", "!s3:DeleteBucket data", "!admin:CreateUser"}
	for i, tc := range []struct {
		change iam.Change
		want   []string
	}{
		{iam.Change{}, append(never, "!s3:GetObject data/k", "!s3:ListAllMyBuckets", "sts:AssumeRole", "objstore:UseRDMA")},
		{iam.Change{Grant: []iam.Grant{{Bucket: "data"}}},
			append(never, "s3:GetObjectVersion data/k", "s3:ListBucket data", "s3:ListAllMyBuckets", "!s3:PutObject data/k", "!s3:GetObject other/k")},
		{iam.Change{Grant: []iam.Grant{{Bucket: "data", Write: true}}}, append(never, "s3:PutObject data/k", "s3:DeleteObject data/k", "!s3:PutObject other/k")},
		{attach("Read-Only"), append(never, "s3:GetObject other/k", "!s3:PutObject data/k")},
		{attach("read-write"), append(never, "s3:PutObject other/k", "s3:AbortMultipartUpload data/k")},
		{attach("own-buckets"), append(never, "s3:CreateBucket new", "!s3:GetObject data/k", "!s3:PutObject missing/k")},
		{attach("monitor"), append(never, "admin:GetInfo", "!admin:CreateBackup", "!s3:GetObject data/k")},
		{attach("s3-admin"), []string{"s3:DeleteBucket data", "!admin:GetInfo"}},
		{attach("admin"), []string{"s3:DeleteBucket data", "admin:CreateUser"}},
	} {
		t.Run(fmt.Sprint(tc.change.Attach, tc.change.Grant), func(t *testing.T) {
			expect(t, c, c.AddUser(fmt.Sprint("user", i), tc.change), tc.want...)
			group := fmt.Sprint("Group", i)
			_, err := c.Authority.CreateGroup(t.Context(), group, tc.change)
			must(t, err)
			expect(t, c, c.AddUser(fmt.Sprint("member", i), iam.Change{Join: []string{group}}), tc.want...)
		})
	}
}

func TestOwnershipDoesNotPassToANewUserOfTheSameName(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	alice := c.AddUser("alice", attach("own-buckets"))
	must(t, c.Authority.Authorize(t.Context(), alice, &iam.Request{Action: "s3:PutBucketVersioning", Bucket: "mine", Creating: true}))
	c.AddBucket("mine", alice.ID)
	expect(t, c, alice, "s3:PutObject mine/k", "s3:DeleteBucket mine")
	must(t, c.Authority.DeleteUser(t.Context(), "alice"))
	again := c.AddUser("alice", attach("own-buckets"))
	expect(t, c, alice, "!s3:PutObject mine/k")
	expect(t, c, again, "!s3:PutObject mine/k")
	wantKind(t, c.Authority.Authorize(t.Context(), again, &iam.Request{Action: "s3:PutBucketVersioning", Bucket: "mine", Creating: true}), oerr.PermissionDenied)
}

func TestBucketPolicies(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	a, ctx := c.Authority, t.Context()
	nobody, admin := c.AddUser("nobody", iam.Change{}), c.AddUser("boss", attach("admin"))
	expect(t, c, nil, "!s3:GetObject data/k", "!sts:AssumeRole")

	must(t, a.SetBucketPolicy(ctx, "data", onData("Allow", "*")))
	expect(t, c, nil, "s3:GetObject data/k", "!s3:PutBucketPolicy data", "!objstore:UseRDMA data/k")
	expect(t, c, nobody, "s3:GetObject data/k", "!admin:SetBucketQuota data")

	must(t, a.SetPublicAccessBlock(ctx, "data", &iam.PublicAccessBlock{RestrictPublicBuckets: true, BlockPublicPolicy: true}))
	expect(t, c, nil, "!s3:GetObject data/k")
	expect(t, c, nobody, "s3:GetObject data/k")
	wantKind(t, a.SetBucketPolicy(ctx, "data", onData("Allow", "s3:GetObject")), oerr.PermissionDenied)

	must(t, a.SetBucketPolicy(ctx, "data", onData("Deny", "*")))
	expect(t, c, admin, "!s3:GetObject data/k", "!s3:DeleteBucketPolicy data", "!objstore:UseRDMA data/k")
	expect(t, c, c.Root(), "!s3:GetObject data/k", "s3:GetBucketPolicy data", "s3:PutBucketPolicy data", "s3:DeleteBucketPolicy data")

	c.RemoveBucket("data")
	c.AddBucket("data", iam.RootID)
	if got := a.CachedBucket("data"); *got != (iam.BucketAccess{Owner: iam.RootID}) {
		t.Errorf("a new bucket inherited %+v", got)
	}
}

func TestAReplacedPolicyIsNotServedFromTheCache(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	must(t, c.Authority.PutPolicy(t.Context(), "p", document(`"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::data/${aws:username}/*"`)))
	alice := c.AddUser("alice", attach("p", "read-only"))
	expect(t, c, alice, "s3:PutObject data/alice/k", "!s3:PutObject data/bob/k")
	must(t, c.Authority.PutPolicy(t.Context(), "p", document(`"Effect":"Deny","Action":"*","Resource":"*"`)))
	expect(t, c, alice, "!s3:PutObject data/alice/k", "!s3:GetObject data/k", "!sts:AssumeRole")
}

func TestAnUnreadablePolicyAllowsNothing(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	c.Exec(&cluster.Command{Op: cluster.OpPutPolicy, IAM: &cluster.IAMChange{Name: "broken", Document: "{"}})
	wantKind(t, c.Authority.Authorize(t.Context(), c.AddUser("alice", attach("admin", "broken")), request("s3:GetObject data/k")), oerr.Internal)
	c.Exec(&cluster.Command{Op: cluster.OpSetBucketPolicy, Bucket: "data", BucketID: c.Source.View().Buckets["data"].ID, IAM: &cluster.IAMChange{Document: "{"}})
	wantKind(t, c.Authority.Authorize(t.Context(), c.Root(), request("s3:GetObject data/k")), oerr.Internal)
	expect(t, c, c.Root(), "s3:DeleteBucketPolicy data")
}

type failingContext struct{ err error }

func (c failingContext) Values(string) ([]string, error) { return nil, c.err }

func TestOnlyTheAuthoritySuppliesCallerKeys(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	unknown := errors.New("unknown value")
	for _, key := range append(policy.CallerKeys(), policy.KeySourceIP) {
		storeUnchecked(c, "data",
			document(`"Effect":"Deny","Principal":"*","Action":"*","Resource":"arn:aws:s3:::data/*","Condition":{"Null":{"`+key+`":"true"}}`))
		req := request("s3:GetObject data/k")
		req.Context = failingContext{unknown}
		if err := c.Authority.Authorize(t.Context(), c.Root(), req); (key == policy.KeySourceIP && !errors.Is(err, unknown)) || (key != policy.KeySourceIP && err != nil) {
			t.Errorf("%s: got %v", key, err)
		}
	}
}

// allowedGet returns one request's work for a user with two policies, on a bucket with a third.
func allowedGet(t testing.TB) func() {
	c := withBucket(t, iamtest.Options{MaxAge: time.Hour})
	must(t, c.Authority.SetBucketPolicy(t.Context(), "data", onData("Deny", "s3:DeleteObject")))
	key := c.AddUser("alice", attach("read-only", "own-buckets")).AccessKey
	req := request("s3:GetObject data/k")
	ctx := t.Context()
	return func() {
		who, err := c.Authority.Identify(ctx, key, "")
		if err == nil {
			err = c.Authority.Authorize(ctx, who, req)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestAnAllowedRequestAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(1000, allowedGet(t)); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
