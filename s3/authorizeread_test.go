package s3

import (
	"testing"

	"objstore/iam"
	"objstore/internal/edge/batchget"
)

// expectRead requires the same status from GET, HEAD and a batched GET.
func (s *teamServer) expectRead(who *iam.Identity, status int, key, version string) {
	s.t.Helper()
	target := " /bucket/" + key
	if version != "" {
		target += "?versionId=" + version
	}
	for _, method := range []string{"GET", "HEAD"} {
		if a := s.send(s.t, s.build(who, method+target, "")); a.StatusCode != status {
			s.t.Errorf("%s: %d %s, expected %d", method+target, a.StatusCode, a.body, status)
		}
	}
	s.expectStatuses(s.batch(who, batchget.Request{Entries: []batchget.Entry{{Key: key, VersionID: version}}}), status)
}

func TestGetObjectCoversOnlyTheCurrentVersionByItsID(t *testing.T) {
	s := startTeam(t)
	get := allowing("s3:GetObject s3:PutObject", "bucket/*")
	reader := s.user(get)
	s.expectRead(reader, 200, "key", "null")
	s.expect(reader, "(200)", "PUT /bucket/copy", "", "x-amz-copy-source", "bucket/key?versionId=null")

	s.expect(s.root, "(200)", "PUT /bucket?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	current := s.expect(s.root, "(200)", "PUT /bucket/key", "new", "x-amz-tagging", "class=a").Header.Get("X-Amz-Version-Id")
	s.expectRead(reader, 200, "key", current)
	s.expectRead(reader, 403, "key", "null")
	s.expectRead(reader, 403, "key", "malformed")
	s.expectRead(reader, 403, "missing", "null")
	s.expect(reader, "AccessDenied", "PUT /bucket/copy", "", "x-amz-copy-source", "bucket/key?versionId=null")
	s.expect(reader, "AccessDenied", "GET /bucket/key?tagging&versionId="+current, "")
	for _, action := range []string{"s3:GetObject", "s3:GetObjectVersion"} {
		for class, status := range map[string]int{"a": 403, "b": 200} {
			deny := denying(action, "bucket/*", onCondition("StringEquals", "s3:ExistingObjectTag/class", class))
			s.expectRead(s.user(get, deny), status, "key", current)
		}
	}
	for action, code := range map[string]string{"s3:GetObjectVersion": "AccessDenied", "s3:PutObject": "(200)"} {
		session, err := s.cluster.Authority.NewSession(t.Context(), reader, &iam.SessionRequest{Policy: policyWith(get, denying(action, "*"))})
		s.check(nil, err)
		token := string(session.Token)
		s.expect(s.cluster.Identify(session.AccessKey, token), code, "GET /bucket/key?versionId="+current, "", "x-amz-security-token", token)
	}

	marker := s.expect(s.root, "(204)", "DELETE /bucket/key", "").Header.Get("X-Amz-Version-Id")
	s.expectRead(reader, 403, "key", current)
	s.expectRead(reader, 403, "key", marker)
	s.expectRead(s.user(allowing("s3:ListBucket", "bucket")), 404, "key", "")
}

func TestListBucketAloneShowsThatAKeyIsMissing(t *testing.T) {
	s := startTeam(t)
	list := allowing("s3:ListBucket", "bucket", onCondition("StringLike", "s3:prefix", "k*"))
	uploader := s.user(list, allowing("s3:PutObject", "bucket/*"))
	s.expectRead(uploader, 404, "key2", "")
	if events := s.takeEvents(); len(events) > 0 {
		t.Errorf("a missing key was audited: %+v", events)
	}
	s.expectRead(uploader, 403, "key", "")
	s.expectRead(uploader, 403, "other", "")
	s.expectRead(s.user(list, denying("s3:GetObject", "bucket/*")), 403, "key2", "")
}
