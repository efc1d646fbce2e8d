package policy_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"objstore/iam/policy"
)

// mcPublic has the form that `mc anonymous set public ALIAS/b/pub/` writes.
const mcPublic = `{"Version":"2012-10-17","Statement":[
{"Action":["s3:GetBucketLocation","s3:ListBucketMultipartUploads"],"Effect":"Allow","Principal":{"AWS":["*"]},"Resource":["arn:aws:s3:::b"],"Sid":""},
{"Action":["s3:ListBucket"],"Condition":{"StringEquals":{"s3:prefix":["pub/"]}},"Effect":"Allow","Principal":{"AWS":["*"]},
 "Resource":["arn:aws:s3:::b"],"Sid":""},
{"Action":["s3:AbortMultipartUpload","s3:DeleteObject","s3:GetObject","s3:ListMultipartUploadParts","s3:PutObject"],"Effect":"Allow",
 "Principal":{"AWS":["*"]},"Resource":["arn:aws:s3:::b/pub/*"],"Sid":""}]}`

func TestCommonPolicies(t *testing.T) {
	upload := func(effect, condition string) string {
		return document(`"Effect":"` + effect + `","Principal":{"AWS":"*"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::b/*","Condition":` + condition)
	}
	encrypted := upload("Deny", `{"Null":{"s3:x-amz-server-side-encryption":"true"}}`)
	retention := upload("Deny", `{"NumericGreaterThan":{"s3:object-lock-remaining-retention-days":"10"}}`)
	tagged := upload("Allow", `{"ForAllValues:StringEquals":{"s3:RequestObjectTagKeys":["Owner","Date"]},"Null":{"s3:RequestObjectTagKeys":false}}`)
	both := upload("Allow", `{"StringEquals":{"s3:RequestObjectTag/Project":"X","s3:x-amz-acl":"bucket-owner-full-control"}}`)
	for _, tt := range []struct {
		doc, action, resource string
		ctx                   keys
		want                  policy.Decision
	}{
		{mcPublic, "s3:PutObject", "b/pub/k", nil, allow},
		{mcPublic, "s3:GetObject", "b/public", nil, none},
		{mcPublic, "s3:ListBucket", "b", keys{"s3:prefix": {"pub/"}}, allow},
		{mcPublic, "s3:ListBucket", "b", nil, none},
		{encrypted, "s3:PutObject", "b/k", nil, deny},
		{encrypted, "s3:PutObject", "b/k", keys{policy.KeySSE: {"AES256"}}, none},
		{retention, "s3:PutObject", "b/k", keys{policy.KeyLockRemainingDays: {"11"}}, deny},
		{retention, "s3:PutObject", "b/k", keys{policy.KeyLockRemainingDays: {"9"}}, none},
		{tagged, "s3:PutObject", "b/k", keys{policy.KeyRequestObjectTagKeys: {"Date", "Owner"}}, allow},
		{tagged, "s3:PutObject", "b/k", keys{policy.KeyRequestObjectTagKeys: {"Date", "Other"}}, none},
		{tagged, "s3:PutObject", "b/k", nil, none},
		{both, "s3:PutObject", "b/k", keys{"s3:requestobjecttag/Project": {"X"}, policy.KeyACL: {"bucket-owner-full-control"}}, allow},
		{both, "s3:PutObject", "b/k", keys{"s3:requestobjecttag/project": {"X"}, policy.KeyACL: {"bucket-owner-full-control"}}, none},
		{both, "s3:PutObject", "b/k", keys{"s3:requestobjecttag/Project": {"X"}}, none},
	} {
		expect(t, tt.doc, request(anonymous, tt.action, tt.resource, tt.ctx), tt.want)
	}
}

func manual(t testing.TB) string {
	b, err := os.ReadFile("../../docs/authentication.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// documentedPolicies returns the manual's examples, for the bucket "b".
func documentedPolicies(t testing.TB) (docs []string) {
	for _, m := range regexp.MustCompile("(?s)```json\n(.*?)```").FindAllStringSubmatch(manual(t), -1) {
		docs = append(docs, strings.ReplaceAll(m[1], ":::data", ":::b"))
	}
	return docs
}

func TestTheDocumentedExamplesDoWhatTheySay(t *testing.T) {
	docs := documentedPolicies(t)
	if len(docs) != 4 {
		t.Fatalf("%d examples, expected 4", len(docs))
	}
	home := docs[0]
	network := docs[1]
	tls := docs[2]
	ctx := keys{policy.KeyUsername: {"alice"}, policy.KeyPrefix: {"home/alice/"}, policy.KeySourceIP: {"192.0.2.1"}, policy.KeySecureTransport: {"true"}}
	other := keys{policy.KeyUsername: {"bob"}, policy.KeyPrefix: {"home/alice/"}, policy.KeySourceIP: {"192.0.3.1"}, policy.KeySecureTransport: {"false"}}
	for _, tt := range []struct {
		doc, action, resource string
		want, wantOther       policy.Decision
	}{
		{home, "s3:PutObject", "b/home/alice/k", allow, none},
		{home, "s3:ListBucket", "b", allow, none},
		{network, "s3:GetObject", "b/k", allow, none},
		{docs[3], "s3:GetObjectVersion", "b/private/k", deny, deny},
		{tls, "s3:GetObject", "b/k", none, deny},
		{tls, policy.ActionUseRDMA, "b/k", none, none},
	} {
		expect(t, tt.doc, request(alice, tt.action, tt.resource, ctx), tt.want)
		expect(t, tt.doc, request(bob, tt.action, tt.resource, other), tt.wantOther)
	}
}

func TestTheManualListsEveryKeyAndAdminAction(t *testing.T) {
	text := strings.ToLower(manual(t))
	for _, name := range append(policy.Keys(), policy.AdminActions()...) {
		name = strings.ToLower(strings.TrimPrefix(name, "admin:"))
		if !strings.Contains(text, "`"+name+"`") && !strings.Contains(text, "`"+name+"name`") {
			t.Errorf("docs/authentication.md does not list %s", name)
		}
	}
}
