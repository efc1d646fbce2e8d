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

// storeUnchecked stores a bucket policy as release 0.2 did.
func storeUnchecked(c *iamtest.Cluster, bucket, document string) {
	c.Exec(&cluster.Command{Op: cluster.OpSetBucketPolicy, Bucket: bucket, BucketID: c.Source.View().Buckets[bucket].ID,
		IAM: &cluster.IAMChange{Document: cluster.Bytes(document)}})
}

// submit offers a statement as a named policy, a bucket policy and a session policy.
func submit(t *testing.T, c *iamtest.Cluster, statement string) []error {
	_, err := c.Authority.NewSession(t.Context(), c.Root(), &iam.SessionRequest{Policy: document(statement)})
	return []error{err, c.Authority.PutPolicy(t.Context(), "p", document(statement)),
		c.Authority.SetBucketPolicy(t.Context(), "data", document(statement+`,"Principal":"*"`))}
}

const denyCarol = `"Effect":"Deny","Principal":{"AWS":"arn:aws:iam:::user/carol"},"Action":"s3:*","Resource":"arn:aws:s3:::data/*"`

func TestEveryKindOfPolicyRefusesAVoidDeny(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	const void = `"Action":"s3:GetObject","Resource":"arn:aws:s3:::data"`
	for _, err := range submit(t, c, `"Effect":"Deny",`+void) {
		wantKind(t, err, oerr.InvalidArgument)
	}
	must(t, errors.Join(submit(t, c, `"Effect":"Allow",`+void)...))

	behind := c.AddNode()
	c.AddUser("Carol", iam.Change{})
	must(t, behind.Authority.SetBucketPolicy(t.Context(), "data", document(denyCarol)))
}

func TestForeignActionsAndMinIOsWrappedPoliciesAreAccepted(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	const statement = `"Effect":"Allow","Action":"s3:HeadBucket","Resource":"arn:aws:s3:::data"`
	plain := document(`"Effect":"Allow","Action":"*","Resource":"*"`)
	must(t, c.Authority.PutPolicy(t.Context(), "p", `{"PolicyName":"p","Policy":`+plain+`}`))
	if stored := string(c.Source.View().Policies["p"].Document); stored != plain {
		t.Errorf("stored %s", stored)
	}
	must(t, errors.Join(submit(t, c, statement)...))
}

func TestStoredPoliciesApplyAndAreCheckedOnce(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	var reviewer iam.Reviewer
	review := func(limit time.Duration, void, unchecked int) {
		t.Helper()
		if got := reviewer.Review(c.Source.View(), time.Now().Add(limit)); len(got.Void) != void || got.Unchecked != unchecked {
			t.Errorf("got %+v, want %d void and %d unchecked", got, void, unchecked)
		}
	}
	storeUnchecked(c, "data", document(denyCarol))
	review(-time.Hour, 0, 1)
	review(time.Hour, 1, 0)
	alice := c.AddUser("alice", attach("read-only"))
	review(-time.Hour, 1, 0)
	c.AddUser("Carol", iam.Change{})
	review(time.Hour, 0, 0)

	storeUnchecked(c, "data", document(`"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::data/a* ","arn:aws:s3:::data/b*"]`))
	review(time.Hour, 1, 0)
	expect(t, c, alice, "s3:GetObject data/a", "!s3:GetObject data/a ", "!s3:GetObject data/b")
	c.RemoveBucket("data")
	review(time.Hour, 0, 0)
}

func TestBuiltInPoliciesHaveNoWarnings(t *testing.T) {
	all, err := iamtest.New(t, iamtest.Options{}).Authority.Directory(t.Context())
	must(t, err)
	for _, p := range all.Policies {
		if warnings := policy.Warnings([]byte(p.Document), policy.Identity, "", nil); len(warnings) > 0 {
			t.Errorf("%s: %q", p.Name, warnings)
		}
	}
}

func TestASessionPolicyLearnsNothingAboutForbiddenObjects(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	s, err := c.Authority.NewSession(t.Context(), c.AddUser("alice", iam.Change{}), &iam.SessionRequest{Policy: document(
		`"Effect":"Deny","Action":"*","Resource":"*","Condition":{"StringEquals":{"s3:ExistingObjectTag/a":"1"}}`)})
	must(t, err)
	req := request("s3:GetObject data/k")
	req.Context = failingContext{errors.New("the tags were read")}
	if err := c.Authority.Authorize(t.Context(), c.Identify(s.AccessKey, string(s.Token)), req); !errors.Is(err, iam.ErrNoAllow) {
		t.Error(err)
	}
}

// FuzzCheckAgreesOnNames compares the policy package's copy of the naming rules with the cluster's.
func FuzzCheckAgreesOnNames(f *testing.F) {
	for name := range strings.FieldsSeq("data Data ab a.b a..b a.-b a-.b a--b -ab _ab a+=,.@ a:b 1.2.3.4 1.2.3 xn--a sthree-a " +
		"amzn-s3-demo-a a-s3alias a--ol-s3 a.mrap a--x-s3 a--table-s3") {
		f.Add(name)
	}
	for n := 63; n <= 65; n++ {
		f.Add(strings.Repeat("a", n))
	}
	f.Fuzz(func(t *testing.T, name string) {
		if strings.ContainsAny(name, "*?$/") || name != strings.TrimSpace(name) || strings.EqualFold(name, iam.RootName) {
			return
		}
		const deny = `"Effect":"Deny","Action":"s3:*","Resource":`
		_, err := iam.ParseSessionPolicy(document(fmt.Sprintf(deny+"%q", "arn:aws:s3:::"+name+"/*")))
		if want := cluster.ValidateBucketName(name); (err == nil) != (want == nil) {
			t.Errorf("bucket %q: %v, but %v", name, err, want)
		}
		_, err = iam.ParseSessionPolicy(document(fmt.Sprintf(deny+`"*","Condition":{"StringEquals":{"aws:username":%q}}`, name)))
		_, _, want := iamtest.New(t, iamtest.Options{}).Authority.CreateUser(t.Context(), name, iam.Change{}, iam.KeyRequest{})
		if (err == nil) != (want == nil) {
			t.Errorf("user %q: %v, but %v", name, err, want)
		}
	})
}
