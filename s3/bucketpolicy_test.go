package s3

import (
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/policy"
)

func TestABucketPolicyIsStoredEnforcedAndRemoved(t *testing.T) {
	s := startTeam(t)
	c := s.sdk(s.root)
	ctx := t.Context()
	bucket := new("bucket")
	guest := s.user()
	s.fails("NoSuchBucketPolicy")(c.GetBucketPolicy(ctx, &awss3.GetBucketPolicyInput{Bucket: bucket}))
	s.fails("NoSuchBucketPolicy")(c.GetBucketPolicyStatus(ctx, &awss3.GetBucketPolicyStatusInput{Bucket: bucket}))
	for principal, public := range map[string]bool{toEveryone: true, `"Principal":{"AWS":"arn:aws:iam:::user/` + guest.Name + `"}`: false} {
		document := " " + policyWith(allowing("s3:GetObject", "bucket/*", principal)) + "\n"
		s.check(c.PutBucketPolicy(ctx, &awss3.PutBucketPolicyInput{Bucket: bucket, Policy: &document}))
		if out, err := c.GetBucketPolicy(ctx, &awss3.GetBucketPolicyInput{Bucket: bucket}); err != nil || *out.Policy != document {
			t.Errorf("read back %+v, %v", out, err)
		}
		if out, err := c.GetBucketPolicyStatus(ctx, &awss3.GetBucketPolicyStatusInput{Bucket: bucket}); err != nil || *out.PolicyStatus.IsPublic != public {
			t.Errorf("%s: status %+v, %v", principal, out, err)
		}
		s.expect(guest, "(200)", "GET /bucket/key", "")
	}
	for document, hint := range map[string]string{"": "empty", "{": "", strings.Repeat(" ", policy.MaxSize+1): "larger",
		policyWith(allowing("s3:GetObject", "other/*", toEveryone)):                                             "other",
		policyWith(allowing("s3:GetObject", "bucket/*", toEveryone, onCondition("Bool", "aws:Future", "true"))): "aws:Future"} {
		if a := s.expect(s.root, "MalformedPolicy", "PUT /bucket?policy", document); !strings.Contains(a.element("Message"), hint) {
			t.Errorf("%s does not mention %q", a.body, hint)
		}
	}
	s.setBucketPolicy(denying("s3:*", "bucket", toEveryone), denying("s3:*", "bucket/*", toEveryone))
	s.expect(s.root, accessDenied, "GET /bucket/key", "")
	s.check(c.DeleteBucketPolicy(ctx, &awss3.DeleteBucketPolicyInput{Bucket: bucket}))
	s.expect(s.root, "(200)", "GET /bucket/key", "")
	s.expect(guest, accessDenied, "GET /bucket/key", "")
	s.expect(s.root, "NoSuchBucket", "GET /absent?policy", "")
}

func TestThePublicAccessBlock(t *testing.T) {
	s := startTeam(t)
	c := s.sdk(s.root)
	ctx := t.Context()
	bucket := new("bucket")
	block := func(config types.PublicAccessBlockConfiguration) {
		s.check(c.PutPublicAccessBlock(ctx, &awss3.PutPublicAccessBlockInput{Bucket: bucket, PublicAccessBlockConfiguration: &config}))
	}
	open := allowing("s3:GetObject", "bucket/*", toEveryone)
	s.setBucketPolicy(open)
	block(types.PublicAccessBlockConfiguration{BlockPublicPolicy: new(true), IgnorePublicAcls: new(true)})
	out, err := c.GetPublicAccessBlock(ctx, &awss3.GetPublicAccessBlockInput{Bucket: bucket})
	s.check(out, err)
	if b := out.PublicAccessBlockConfiguration; !*b.BlockPublicPolicy || !*b.IgnorePublicAcls || *b.BlockPublicAcls || *b.RestrictPublicBuckets {
		t.Errorf("read back %+v", b)
	}
	s.expect(s.root, accessDenied, "PUT /bucket?policy", policyWith(open))
	s.expect(nil, "(200)", "GET /bucket/key", "")
	block(types.PublicAccessBlockConfiguration{RestrictPublicBuckets: new(true)})
	s.expect(s.root, "MalformedXML", "PUT /bucket?publicAccessBlock", "")
	s.expect(s.root, "MalformedXML", "PUT /bucket?publicAccessBlock", "<PublicAccessBlockConfiguration><Restrict>true</Restrict></PublicAccessBlockConfiguration>")
	s.expect(nil, accessDenied, "GET /bucket/key", "")
	s.check(c.DeletePublicAccessBlock(ctx, &awss3.DeletePublicAccessBlockInput{Bucket: bucket}))
	s.fails("NoSuchPublicAccessBlockConfiguration")(c.GetPublicAccessBlock(ctx, &awss3.GetPublicAccessBlockInput{Bucket: bucket}))
	s.expect(nil, "(200)", "GET /bucket/key", "")
}

func TestACLsAreDisabled(t *testing.T) {
	s := startTeam(t)
	c := s.sdk(s.root)
	ctx := t.Context()
	bucket := new("bucket")
	key := new("key")
	const unsupported = "AccessControlListNotSupported"
	for _, header := range [][]string{{"x-amz-acl", "public-read"}, {"x-amz-grant-read", "id=1"}, {"x-amz-acl", "private", "x-amz-acl", "public-read"}} {
		for _, line := range []string{"PUT /bucket/new", "POST /bucket/new?uploads", "PUT /bucket/key?acl", "PUT /bucket?acl"} {
			s.expect(s.root, unsupported, line, "", header...)
		}
		s.expect(s.root, "InvalidBucketAclWithObjectOwnership", "PUT /second", "", header...)
	}
	s.expect(s.root, unsupported, "PUT /bucket/new?x-amz-acl=public-read", "")
	for _, canned := range ownerOnlyACLs {
		s.expect(s.root, "(200)", "PUT /bucket/new", "", "x-amz-acl", canned)
	}
	s.check(c.PutBucketAcl(ctx, &awss3.PutBucketAclInput{Bucket: bucket, ACL: types.BucketCannedACLPrivate}))
	s.check(c.PutObjectAcl(ctx, &awss3.PutObjectAclInput{Bucket: bucket, Key: key, ACL: types.ObjectCannedACLBucketOwnerFullControl}))
	acl, err := c.GetObjectAcl(ctx, &awss3.GetObjectAclInput{Bucket: bucket, Key: key})
	s.check(acl, err)
	same := &awss3.PutObjectAclInput{Bucket: bucket, Key: key, AccessControlPolicy: &types.AccessControlPolicy{Owner: acl.Owner, Grants: acl.Grants}}
	s.check(c.PutObjectAcl(ctx, same))
	acl.Grants[0].Grantee.ID = new("another")
	s.fails(unsupported)(c.PutObjectAcl(ctx, same))
	s.expect(s.root, "MalformedACLError", "PUT /bucket/key?acl", "<")

	controls, err := c.GetBucketOwnershipControls(ctx, &awss3.GetBucketOwnershipControlsInput{Bucket: bucket})
	s.check(controls, err)
	if controls.OwnershipControls.Rules[0].ObjectOwnership != types.ObjectOwnershipBucketOwnerEnforced {
		t.Errorf("%+v", controls.OwnershipControls)
	}
	put := &awss3.PutBucketOwnershipControlsInput{Bucket: bucket, OwnershipControls: controls.OwnershipControls}
	s.check(c.PutBucketOwnershipControls(ctx, put))
	put.OwnershipControls.Rules[0].ObjectOwnership = types.ObjectOwnershipObjectWriter
	s.fails("NotImplemented")(c.PutBucketOwnershipControls(ctx, put))
}

func TestABucketBelongsToItsCreator(t *testing.T) {
	s := startTeam(t)
	own := iam.Change{Attach: []string{"own-buckets"}}
	ann, bob := s.cluster.AddUser("ann", own), s.cluster.AddUser("bob", own)
	lock := []string{lockEnabledHeader, "true"}
	s.expect(ann, "(200)", "PUT /anns", "")
	s.expect(ann, "(200)", "PUT /anns", "")
	s.expect(ann, "BucketAlreadyOwnedByYou", "PUT /anns", "", lock...)
	s.expect(bob, "BucketAlreadyExists", "PUT /anns", "")
	s.expect(s.root, "BucketAlreadyExists", "PUT /anns", "")
	s.expect(bob, "InvalidArgument", "PUT /bobs", "", lockEnabledHeader, "yes")
	s.expect(bob, "(200)", "PUT /bobs", "", lock...)
	s.expect(bob, "(200)", "PUT /bobs", "", lock...)
	s.expect(bob, "(200)", "GET /bobs?object-lock", "")

	s.expect(s.root, "(200)", "PUT /anns/key", "data")
	s.expect(bob, accessDenied, "GET /anns/key", "")
	upload := s.expect(ann, "(200)", "POST /anns/key?uploads", "").element("UploadId")
	for _, target := range []string{"/", "/anns", "/anns?versions", "/anns?acl", "/anns/key?acl", "/anns?uploads", "/anns/key?uploadId=" + upload} {
		if a := s.expect(ann, "(200)", "GET "+target, ""); a.element("Owner") != "<ID>"+ann.ID+"</ID><DisplayName>ann</DisplayName>" {
			t.Errorf("%s: %s", target, a.body)
		}
	}
	for id, code := range map[string]string{ann.ID: "(200)", iam.RootID: accessDenied} {
		s.expect(s.root, code, "GET /anns/key", "", "x-amz-expected-bucket-owner", id)
		s.expect(s.root, code, "PUT /bucket/copy", "", "x-amz-copy-source", "anns/key", "x-amz-source-expected-bucket-owner", id)
	}

	locator := s.user(allowing("s3:ListAllMyBuckets", "*"), allowing("s3:GetBucketLocation", "b*"))
	for who, want := range map[*iam.Identity]string{ann: "anns", bob: "bobs", locator: "bobs bucket", s.root: "anns bobs bucket"} {
		var names []string
		pages := awss3.NewListBucketsPaginator(s.sdk(who), &awss3.ListBucketsInput{MaxBuckets: new(int32(1))})
		for pages.HasMorePages() {
			page, err := pages.NextPage(t.Context())
			s.check(page, err)
			for _, b := range page.Buckets {
				names = append(names, *b.Name)
			}
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s sees %q, expected %q", who.Name, got, want)
		}
	}
}

func TestDenialsAndBucketChangesAreAudited(t *testing.T) {
	s := startTeam(t)
	guest, root := s.user(), s.root
	const bucket, key = "arn:aws:s3:::bucket", "arn:aws:s3:::bucket/key"
	event := func(outcome audit.Outcome, action, resource, user, accessKey string) *audit.Event {
		return &audit.Event{API: "s3", Outcome: outcome, Action: action, Resource: resource, User: user, AccessKey: accessKey}
	}
	for _, c := range []struct {
		who        *iam.Identity
		line, body string
		want       *audit.Event
	}{
		{root, "GET /bucket/key", "", nil},
		{root, "PUT /bucket/key", "data", nil},
		{root, "GET /bucket/absent", "", nil},
		{root, "POST /bucket?delete", "<Delete><Object><Key>absent</Key></Object></Delete>", nil},
		{root, "PUT /second", "", event(audit.Changed, "s3:CreateBucket", "arn:aws:s3:::second", root.Name, root.AccessKey)},
		{root, "DELETE /bucket?policy", "", event(audit.Changed, "s3:DeleteBucketPolicy", bucket, root.Name, root.AccessKey)},
		{root, "DELETE /bucket", "", event(audit.Failed, "s3:DeleteBucket", bucket, root.Name, root.AccessKey)},
		{guest, "GET /bucket/key", "", event(audit.Denied, "s3:GetObject", key, guest.Name, guest.AccessKey)},
		{nil, "GET /bucket/key", "", event(audit.Denied, "s3:GetObject", key, "", "")},
		{&iam.Identity{AccessKey: root.AccessKey, Secret: "wrong"}, "GET /bucket/key", "", event(audit.Denied, "s3:GetObject", key, "", root.AccessKey)},
		{&iam.Identity{AccessKey: "REVOKED", Secret: "wrong"}, "GET /bucket/key", "", event(audit.Denied, "s3:GetObject", key, "", "REVOKED")},
		{&iam.Identity{AccessKey: string(root.Secret), Secret: "swapped"}, "GET /bucket/key", "", event(audit.Denied, "s3:GetObject", key, "", "")},
	} {
		a := s.send(t, s.build(c.who, c.line, c.body))
		events := s.takeEvents()
		if c.want == nil && len(events) == 0 {
			continue
		}
		if c.want == nil || len(events) != 1 {
			t.Errorf("%s: %+v, expected %+v", c.line, events, c.want)
			continue
		}
		e := events[0]
		c.want.Time = e.Time
		c.want.Remote = e.Remote
		c.want.Detail = e.Detail
		c.want.RequestID = a.Header.Get("X-Amz-Request-Id")
		if e != *c.want || e.Time.IsZero() || !strings.HasPrefix(e.Remote, "127.0.0.1:") || e.Detail == "" || strings.Contains(e.Detail, string(root.Secret)) {
			t.Errorf("%s: %+v, expected %+v", c.line, e, *c.want)
		}
	}
}
