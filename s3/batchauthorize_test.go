package s3

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"

	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/policy"
	"objstore/internal/edge/batchget"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// singleGet reads an entry with GetObject, and returns the answer as a result without At and Message.
func (s *teamServer) singleGet(who *iam.Identity, e batchget.Entry, headers ...string) (batchget.Result, string) {
	line := "GET /bucket/" + awsEscape(e.Key)
	if e.VersionID != "" {
		line += "?versionId=" + e.VersionID
	}
	if e.IfMatch != "" {
		headers = append(headers, "If-Match", e.IfMatch)
	}
	if e.Length != nil {
		headers = append(headers, "Range", fmt.Sprintf("bytes=%d-%d", e.Offset, e.Offset+*e.Length-1))
	} else if e.Offset > 0 {
		headers = append(headers, "Range", fmt.Sprintf("bytes=%d-", e.Offset))
	}
	a := s.send(s.t, s.build(who, line, "", headers...))
	if a.StatusCode >= http.StatusMultipleChoices {
		return batchget.Result{Status: a.StatusCode, Code: a.code()}, ""
	}
	r := batchget.Result{Status: http.StatusOK, ETag: strings.Trim(a.Header.Get("ETag"), `"`),
		VersionID: a.Header.Get("X-Amz-Version-Id"), Size: a.ContentLength, Length: a.ContentLength}
	if _, size, ranged := strings.Cut(a.Header.Get("Content-Range"), "/"); ranged {
		s.check(fmt.Sscan(size, &r.Size))
	}
	return r, string(a.body)
}

// variedEntries stores objects with tags, versions and delete markers, and returns many ways to read them.
func (s *teamServer) variedEntries() []batchget.Entry {
	s.expect(s.root, "(200)", "PUT /bucket?versioning",
		"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	entries := batchOf("key", strings.Repeat("k", 1025), "a/../b/small", "a/é <+%2F").Entries
	for _, dir := range []string{"a/", "b/"} {
		write := func(code, method, key, body, tags string) {
			key = dir + key
			h := s.expect(s.root, code, method+" /bucket/"+key, body, "x-amz-tagging", tags).Header
			entries = append(entries, batchget.Entry{Key: key, VersionID: h.Get("X-Amz-Version-Id")},
				batchget.Entry{Key: key, IfMatch: h.Get("ETag")})
		}
		write("(200)", "PUT", "small", dir+"old", "class=secret")
		write("(200)", "PUT", "small", dir+"current", "class=public")
		write("(200)", "PUT", "large", strings.Repeat(dir+"sharded", 1500), "class=secret")
		write("(200)", "PUT", "empty", "", "")
		write("(200)", "PUT", "deleted", dir, "class=public")
		write("(204)", "DELETE", "deleted", "", "")
		for _, key := range []string{"small", "large", "empty", "absent"} {
			for _, e := range []batchget.Entry{{Offset: 2, Length: new(int64(9))}, {Offset: 9},
				{Offset: 1 << 40, IfMatch: "other"}, {VersionID: "null"}, {VersionID: "malformed"}} {
				e.Key = dir + key
				entries = append(entries, e)
			}
		}
	}
	return entries
}

func tagged(class string) string {
	return onCondition("StringEquals", "s3:ExistingObjectTag/class", class)
}

func TestEachBatchEntryIsAnsweredLikeASingleGet(t *testing.T) {
	s := startTeam(t)
	s.restart(declineOK, func(*Deps) {})
	entries := s.variedEntries()
	seen := map[string]bool{}
	compare := func(name string, who *iam.Identity, headers ...string) {
		got := s.batch(who, batchget.Request{Entries: entries}, headers...)
		heads := s.batch(who, batchget.Request{Entries: entries, Head: true}, headers...)
		for i, e := range entries {
			want, body := s.singleGet(who, e, headers...)
			seen[want.Code] = true
			want.At, want.Message = got.results[i].At, got.results[i].Message
			if got.results[i] != want || got.bodies[i] != body {
				t.Errorf("%s, %+v: got %+v with %.20q, want %+v with %.20q", name, e, got.results[i], got.bodies[i], want, body)
			}
			want.At, want.Length = 0, 0
			if heads.results[i] != want {
				t.Errorf("%s, head of %+v: got %+v, want %+v", name, e, heads.results[i], want)
			}
		}
	}
	all, read := allowing("s3:*", "*"), allowing("s3:GetObject*", "*")
	compare("root", s.root)
	for name, statements := range map[string][]string{
		"no rights":         nil,
		"current versions":  {allowing("s3:GetObject", "bucket/a/*")},
		"named versions":    {allowing("s3:GetObjectVersion s3:ListBucketVersions", "*")},
		"a denied prefix":   {all, denying("s3:GetObject*", "bucket/b/*")},
		"a denied version":  {all, denying("s3:*", "*", onCondition("StringEquals", policy.KeyVersionID, "null"))},
		"a listable prefix": {read, allowing("s3:ListBucket", "bucket", onCondition("StringLike", policy.KeyPrefix, "a/*"))},
		"an allowed tag":    {allowing("s3:GetObject*", "*", tagged("public")), allowing("s3:ListBucket", "*")},
		"a denied tag":      {all, denying("s3:GetObject*", "bucket/a/*", tagged("secret"))},
	} {
		compare(name, s.user(statements...))
	}
	compare("RDMA denied by prefix", s.user(all, denying(policy.ActionUseRDMA, "bucket/b/*")), withToken...)
	compare("RDMA denied by tag", s.user(all, denying(policy.ActionUseRDMA, "*", tagged("secret"))), withToken...)
	parent := s.user(all)
	session := (&browserServer{testServer: s.testServer}).assume(t,
		aws.Credentials{AccessKeyID: parent.AccessKey, SecretAccessKey: string(parent.Secret)},
		url.Values{"Policy": {allowOn("s3:GetObject", "bucket/b/*")}})
	compare("a session policy", s.cluster.Identify(session.AccessKeyID, session.SessionToken),
		"x-amz-security-token", session.SessionToken)
	s.setBucketPolicy(allowing("s3:GetObject*", "bucket/a/*", toEveryone),
		denying("s3:GetObject*", "bucket/*", toEveryone, tagged("secret")))
	compare("anonymous", nil)
	compare("root under a bucket policy", s.root)
	if len(seen) != 8 {
		t.Errorf("the cases produced %v, expected success and 7 error codes", seen)
	}
}

func TestADeniedEntryRevealsNothingThroughTheLayout(t *testing.T) {
	s := startTeam(t)
	who := s.user(allowing("s3:GetObject", "bucket/key"), allowing("s3:GetObject", "*", tagged("public")))
	req := batchOf("hidden", "key", "hidden")
	req.Capacity, req.Entries[2].At = new(int64(4)), new(int64(1))
	absent := s.batch(who, req)
	s.expectStatuses(absent, 403, 200, 403)
	s.expect(s.root, "(200)", "PUT /bucket/hidden", "too long for the buffer")
	if present := s.batch(who, req); string(present.body) != string(absent.body) {
		t.Errorf("the response changed from %q to %q", absent.body, present.body)
	}
}

func TestABatchDecidesAgainOnAReplacedObject(t *testing.T) {
	s := startTeam(t)
	who := s.user(allowing("s3:GetObject", "*", tagged("public")))
	s.expect(s.root, "(200)", "PUT /bucket/key", "data", "x-amz-tagging", "class=public")
	var replaced atomic.Bool
	s.router.AfterQuery(func(*metadata.Query) {
		if !replaced.Swap(true) {
			s.expect(s.root, "(200)", "PUT /bucket/key", "secret", "x-amz-tagging", "class=secret")
		}
	})
	s.expectStatuses(s.batch(who, batchOf("key")), 403)
}

func TestABatchWaitsOnlyOnceForAnUnknownDecision(t *testing.T) {
	s := startTeam(t)
	who := s.user(allowing("s3:GetObject", "bucket/k*"))
	s.cluster.Source.Fail(oerr.E("test", oerr.Unavailable, nil))
	before := s.cluster.Source.Syncs()
	s.expectStatuses(s.batch(who, batchOf("key", "k-absent", "a", "b", "c")), 200, 503, 503, 503, 503)
	if reads := s.cluster.Source.Syncs() - before; reads != 1 {
		t.Errorf("group 0 was read %d times", reads)
	}
}

func TestABatchWritesNothingAndIsAuditedAsARead(t *testing.T) {
	s := startTeam(t)
	who := s.user(allowing("s3:GetObject", "bucket/key"))
	before := s.router.Commands.Load()
	s.batch(who, batchOf("key"))
	if s.router.Commands.Load() != before {
		t.Error("the batch changed metadata")
	}
	s.batch(who, batchOf("key", "a", "b"))
	e := s.takeEvents()
	if len(e) != 1 || e[0].Outcome != audit.Denied || e[0].Resource != "arn:aws:s3:::bucket/a" ||
		!strings.Contains(e[0].Detail, "1 more") {
		t.Errorf("audited %+v", e)
	}
}

func TestABatchStartsRDMAOnlyForAuthorizedBodies(t *testing.T) {
	s := startTeam(t)
	s.setBucketPolicy(allowing("s3:GetObject", "bucket/*", toEveryone))
	req := batchOf("key")
	s.expect(nil, accessDenied, postBatch, s.encode(req), withToken...)

	unsigned := s.build(nil, postBatch, s.encode(req), withToken...)
	signerOf(s.root).Sign(unsigned, "UNSIGNED-PAYLOAD")
	s.expectOf("InvalidRequest", unsigned)

	denied := s.batch(s.user(denying(policy.ActionUseRDMA, "*")), req, withToken...)
	s.expectStatuses(denied, 403)
	if r := denied.rdma(); r.reply != "200" || r.count != "0" {
		t.Errorf("a batch without bodies got %+v", r)
	}
	req.Head = true
	s.expectStatuses(s.batch(s.root, req, withToken...), 200)
	if asked := s.nic.take(); len(asked) > 0 {
		t.Errorf("%d transfers were started", len(asked))
	}
}
