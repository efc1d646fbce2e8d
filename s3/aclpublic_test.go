package s3

import (
	"testing"

	"objstore/iam"
)

func TestACannedACLSucceedsOnlyWhereThePolicyHasItsEffect(t *testing.T) {
	s := startTeam(t)
	const ok, refused, referer = "(200)", "AccessControlListNotSupported", "https://app.example/"
	s.setBucketPolicy(allowing("s3:GetObject", "bucket/open/*", toEveryone),
		denying("s3:GetObject", "bucket/open/secret", toEveryone),
		allowing("s3:GetObjectVersion", "bucket/versions", toEveryone),
		allowing("s3:GetObject", "bucket/office", toEveryone, onCondition("IpAddress", "aws:SourceIp", "127.0.0.0/8")),
		allowing("s3:GetObject", "bucket/linked", toEveryone, onCondition("StringEquals", "aws:Referer", referer)),
		allowing("s3:GetObject", "bucket/tls", toEveryone, onCondition("Bool", "aws:SecureTransport", "true")))
	for key, want := range map[string]struct{ public, private string }{
		"open/a": {ok, refused}, "open/secret": {refused, ok}, "closed": {refused, ok},
		"office": {refused, refused}, "linked": {refused, refused}, "tls": {refused, refused}, "versions": {refused, refused},
	} {
		path, public := " /bucket/"+key, []string{"x-amz-acl", "public-read", "Referer", referer}
		s.expect(s.root, ok, "PUT"+path, "data", "x-amz-acl", "private")
		for _, line := range []string{"PUT" + path, "POST" + path + "?uploads", "PUT" + path + "?acl"} {
			s.expect(s.root, want.public, line, "", public...)
			s.expect(s.root, refused, line, "", "x-amz-acl", "public-read-write")
		}
		s.expect(s.root, want.public, "PUT"+path, "", append(public, "x-amz-copy-source", "bucket/key")...)
		s.expect(s.root, want.private, "PUT"+path+"?acl", "", "x-amz-acl", "private")
	}
	s.expect(nil, ok, "GET /bucket/open/a", "")
	s.expect(s.root, "NoSuchKey", "PUT /bucket/absent?acl", "", "x-amz-acl", "private")
	s.expect(s.root, refused, "PUT /bucket?acl", "", "x-amz-acl", "public-read") // nobody may list
	s.expect(s.root, ok, "PUT /bucket/key", "", "x-amz-grant-full-control", `id="`+iam.RootID+`"`)
	s.expect(s.root, refused, "PUT /bucket/key", "", "x-amz-grant-full-control", "id="+iam.RootID+",id=other")
	for setting, code := range map[string]string{"RestrictPublicBuckets": refused, "BlockPublicAcls": "AccessDenied"} {
		s.expect(s.root, ok, "PUT /bucket?publicAccessBlock",
			"<PublicAccessBlockConfiguration><"+setting+">true</"+setting+"></PublicAccessBlockConfiguration>")
		s.expect(s.root, code, "PUT /bucket/open/a", "", "x-amz-acl", "public-read")
	}
}
