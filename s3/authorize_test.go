package s3

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	miniosigner "github.com/minio/minio-go/v7/pkg/signer"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/iam/policy"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/rdma"
)

const accessDenied = "AccessDenied"

func TestADeniedReadTellsNothingAboutTheObject(t *testing.T) {
	s := startTeam(t)
	nobody := s.user()
	etag := s.expect(s.root, "(200)", "GET /bucket/key", "").Header.Get("ETag")
	for _, header := range [][]string{{"If-None-Match", etag}, {"If-Match", `"0"`}, {"Range", "bytes=99-"}, {"If-Modified-Since", "Sun, 01 Jan 2090 00:00:00 GMT"}} {
		a := s.expect(nobody, accessDenied, "GET /bucket/key", "", header...)
		if a.Header.Get("ETag")+a.Header.Get("Last-Modified")+a.Header.Get("Content-Range") != "" {
			t.Errorf("%v: %v", header, a.Header)
		}
	}
	writer := s.user(allowing("s3:PutObject s3:DeleteObject", "bucket/*"))
	s.expect(writer, accessDenied, "PUT /bucket/key", "x", "If-Match", `"0"`)
	s.expect(writer, accessDenied, "PUT /bucket/key", "x", "If-None-Match", etag)
	s.expect(writer, accessDenied, "DELETE /bucket/key", "", "If-Match", etag)
	s.expect(writer, accessDenied, "POST /bucket?delete", "<Delete><Object><Key>key</Key><ETag>"+etag+"</ETag></Object></Delete>")
	s.expect(writer, "PreconditionFailed", "PUT /bucket/key", "x", "If-None-Match", "*")
}

func TestOnlyACallerWhoMayListLearnsThatAKeyIsMissing(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	s.expect(s.root, "(204)", "DELETE /bucket/key", "")
	objects := allowing("s3:Get* s3:PutObject", "bucket/*")
	reader, lister := s.user(objects), s.user(objects, allowing("s3:ListBucket", "bucket", onCondition("StringLike", policy.KeyPrefix, "k*")))
	for _, line := range []string{"GET /bucket/key", "GET /bucket/kept?tagging", "GET /bucket/kept?acl"} {
		if a := s.expect(reader, accessDenied, line, ""); a.Header.Get("X-Amz-Delete-Marker")+a.Header.Get("X-Amz-Version-Id")+a.Header.Get("Last-Modified") != "" {
			t.Errorf("%s: %v", line, a.Header)
		}
		s.expect(lister, "NoSuchKey", line, "")
	}
	s.expect(lister, accessDenied, "GET /bucket/other", "")
	s.expect(reader, accessDenied, "GET /bucket/kept?versionId=null", "")
	s.expect(lister, "NoSuchVersion", "GET /bucket/kept?versionId=null", "")
	s.expect(reader, accessDenied, "PUT /bucket/new", "", "x-amz-copy-source", "bucket/kept")
	s.expect(lister, "NoSuchKey", "PUT /bucket/new", "", "x-amz-copy-source", "bucket/kept")
	for _, who := range []*iam.Identity{nil, reader, s.root} {
		s.expect(who, "NoSuchBucket", "GET /absent/key", "")
	}
	s.expect(reader, accessDenied, "PUT /absent", "")
}

func TestACopyReadsItsSourceWithTheCallersRights(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket/open/plain", "data")
	s.expect(s.root, "(200)", "PUT /bucket/open/tagged", "data", "x-amz-tagging", "a=1")
	basic := []string{allowing("s3:PutObject", "bucket/mine/*"), allowing("s3:GetObject", "bucket/open/*")}
	who := s.user(basic...)
	c, ctx := s.sdk(who), t.Context()
	upload, err := c.CreateMultipartUpload(ctx, &awss3.CreateMultipartUploadInput{Bucket: new("bucket"), Key: new("mine/a")})
	s.check(upload, err)
	for source, code := range map[string]string{"bucket/open/plain": "<nil>", "bucket/key": accessDenied, "bucket/open/../key": accessDenied,
		"bucket%2Fkey": accessDenied, "bucket/open/plain?versionId=null": "<nil>", "bucket/key?versionId=null": accessDenied} {
		s.fails(code)(c.CopyObject(ctx, &awss3.CopyObjectInput{Bucket: upload.Bucket, Key: upload.Key, CopySource: &source}))
		s.fails(code)(c.UploadPartCopy(ctx, &awss3.UploadPartCopyInput{Bucket: upload.Bucket, Key: upload.Key, CopySource: &source,
			UploadId: upload.UploadId, PartNumber: new(int32(1))}))
	}
	readTags, writeTags := allowing("s3:GetObjectTagging", "*"), allowing("s3:PutObjectTagging", "*")
	tagged := []string{"x-amz-copy-source", "bucket/open/tagged"}
	s.expect(s.user(append(basic, readTags)...), accessDenied, "PUT /bucket/mine/a", "", tagged...)
	s.expect(s.user(append(basic, writeTags)...), accessDenied, "PUT /bucket/mine/a", "", tagged...)
	s.expect(s.user(append(basic, readTags, writeTags)...), "(200)", "PUT /bucket/mine/a", "", tagged...)
	s.expect(who, "(200)", "PUT /bucket/mine/a", "", append(tagged, "x-amz-tagging-directive", "REPLACE")...)
	noTag := denying("s3:PutObject", "*", onCondition("StringEquals", "s3:RequestObjectTag/a", "1"))
	s.expect(s.user(allowing("s3:*", "*"), noTag), accessDenied, "PUT /bucket/mine/a", "", tagged...)
}

func TestHeadersNeedTheirOwnActions(t *testing.T) {
	s := startTeam(t)
	create, lock := allowing("s3:CreateBucket", "*"), []string{lockEnabledHeader, "true"}
	s.expect(s.user(create, allowing("s3:PutBucketVersioning", "*")), accessDenied, "PUT /vault", "", lock...)
	s.expect(s.user(create, allowing("s3:PutBucketObjectLockConfiguration", "*")), accessDenied, "PUT /vault", "", lock...)
	s.expect(s.user(create, allowing("s3:PutBucketVersioning s3:PutBucketObjectLockConfiguration", "*")), "(200)", "PUT /vault", "", lock...)
	writer := s.user(allowing("s3:PutObject s3:GetObject", "*"))
	for action, headers := range map[string][]string{"s3:PutObjectTagging": {"x-amz-tagging", "a=1"}, "s3:PutObjectLegalHold": {legalHoldHeader, "ON"},
		"s3:PutObjectRetention": {lockModeHeader, "GOVERNANCE", lockUntilHeader, "2090-01-01T00:00:00Z"}} {
		allowed := s.user(allowing("s3:PutObject s3:GetObject "+action, "*"))
		for who, code := range map[*iam.Identity]string{writer: accessDenied, allowed: "(200)"} {
			s.expect(who, code, "PUT /vault/new", "", headers...)
			s.expect(who, code, "POST /vault/new?uploads", "", headers...)
			s.expect(who, code, "PUT /vault/new", "", append(headers, "x-amz-copy-source", "bucket/key", "x-amz-tagging-directive", "REPLACE")...)
			r := s.build(nil, "PUT /vault/new?"+url.Values{headers[0]: {headers[1]}, headers[len(headers)-2]: {headers[len(headers)-1]}}.Encode(), "")
			signerOf(who).Presign(r, time.Hour)
			s.expectOf(code, r)
		}
	}
	s.expect(s.root, "(200)", "PUT /vault/all", "", "x-amz-tagging", "a=1", legalHoldHeader, "ON", lockModeHeader, "GOVERNANCE", lockUntilHeader, "2090-01-01T00:00:00Z")
	for who, shown := range map[*iam.Identity]bool{writer: false, s.root: true} {
		h := s.expect(who, "(200)", "HEAD /vault/all", "").Header
		for _, name := range []string{"X-Amz-Tagging-Count", legalHoldHeader, lockModeHeader} {
			if (h.Get(name) != "") != shown {
				t.Errorf("%s of %s is %q", name, who.Name, h.Get(name))
			}
		}
	}
}

func TestBypassingGovernanceNeedsItsAction(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /vault", "", lockEnabledHeader, "true")
	all := allowing("s3:*", "*")
	limited := s.sdk(s.user(all, denying("s3:BypassGovernanceRetention", "vault/locked")))
	full := s.sdk(s.user(all))
	ctx := t.Context()
	bucket := new("vault")
	key := new("locked")
	yes := new(true)
	for name, call := range map[string]func(*awss3.Client, *string) (any, error){
		"DeleteObject": func(c *awss3.Client, id *string) (any, error) {
			return c.DeleteObject(ctx, &awss3.DeleteObjectInput{Bucket: bucket, Key: key, VersionId: id, BypassGovernanceRetention: yes})
		},
		"PutObjectRetention": func(c *awss3.Client, id *string) (any, error) {
			return c.PutObjectRetention(ctx, &awss3.PutObjectRetentionInput{Bucket: bucket, Key: key, VersionId: id, BypassGovernanceRetention: yes,
				Retention: &types.ObjectLockRetention{}})
		},
		"DeleteObjects": func(c *awss3.Client, id *string) (any, error) {
			out, err := c.DeleteObjects(ctx, &awss3.DeleteObjectsInput{Bucket: bucket, BypassGovernanceRetention: yes,
				Delete: &types.Delete{Objects: []types.ObjectIdentifier{{Key: key, VersionId: id}}}})
			if err == nil && len(out.Errors) > 0 {
				err = &types.NoSuchKey{ErrorCodeOverride: out.Errors[0].Code}
			}
			return out, err
		},
	} {
		id := s.expect(s.root, "(200)", "PUT /vault/locked", "", lockModeHeader, "GOVERNANCE", lockUntilHeader, "2090-01-01T00:00:00Z").Header.Get("X-Amz-Version-Id")
		if _, err := call(limited, &id); apiCode(err) != accessDenied {
			t.Errorf("%s without the right: %v", name, err)
		}
		s.check(call(full, &id))
		id = s.expect(s.root, "(200)", "PUT /vault/locked", "").Header.Get("X-Amz-Version-Id")
		s.check(call(limited, &id)) // there is nothing to bypass
	}
}

func TestDeleteObjectsAuthorizesEachKey(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket/mine/a", "data")
	s.expect(s.root, "(200)", "PUT /bucket/mine/b", "data")
	who := s.user(allowing("s3:DeleteObject", "bucket/mine/*"))
	s.takeEvents()
	out, err := s.sdk(who).DeleteObjects(t.Context(), &awss3.DeleteObjectsInput{Bucket: new("bucket"), Delete: &types.Delete{
		Objects: []types.ObjectIdentifier{{Key: new("key")}, {Key: new("mine/a")}, {Key: new("mine/b"), VersionId: new("null")}}}})
	s.check(out, err)
	if len(out.Deleted) != 1 || len(out.Errors) != 2 || *out.Errors[0].Code != accessDenied || *out.Errors[1].Code != accessDenied {
		t.Errorf("deleted %d, errors %d", len(out.Deleted), len(out.Errors))
	}
	if e := s.takeEvents(); len(e) != 1 || !strings.Contains(e[0].Detail, "1 more") {
		t.Errorf("audited as %+v", e)
	}
	for key, code := range map[string]string{"key": "(200)", "mine/a": "NoSuchKey", "mine/b": "(200)"} {
		s.expect(s.root, code, "GET /bucket/"+key, "")
	}
}

func TestADecisionOnTagsHoldsForTheObjectThatIsUsed(t *testing.T) {
	s := startTeam(t)
	public := onCondition("StringEquals", "s3:ExistingObjectTag/class", "public")
	who := s.user(allowing("s3:GetObject* s3:DeleteObjectTagging", "bucket/key", public), allowing("s3:PutObject*", "bucket/copy"))
	// afterLookup runs once, between the lookup of the tags and the handler.
	afterLookup := func(change func()) {
		var done atomic.Bool
		s.router.AfterQuery(func(*metadata.Query) {
			if done.CompareAndSwap(false, true) {
				change()
			}
		})
	}
	replace := func() { s.expect(s.root, "(200)", "PUT /bucket/key", "secret", "x-amz-tagging", "class=secret") }
	retag := func() {
		if _, err := s.store.UpdateVersion(t.Context(), &object.UpdateRequest{Bucket: "bucket", Key: "key", Tags: new([]metadata.Pair)}); err != nil {
			t.Error(err)
		}
	}
	for _, c := range []struct {
		line       string
		headers    []string
		change     func()
		ok, racing string
	}{
		{"GET /bucket/key", nil, replace, "(200)", accessDenied},
		{"GET /bucket/key", nil, retag, "(200)", accessDenied},
		{"GET /bucket/key?tagging", nil, replace, "(200)", accessDenied},
		{"PUT /bucket/copy", []string{"x-amz-copy-source", "bucket/key", "x-amz-tagging-directive", "REPLACE"}, replace, "(200)", accessDenied},
		{"DELETE /bucket/key?tagging", nil, replace, "(204)", "ServiceUnavailable"},
	} {
		s.expect(s.root, "(200)", "PUT /bucket/key", "data", "x-amz-tagging", "class=public")
		s.expect(who, c.ok, c.line, "", c.headers...)
		s.expect(s.root, "(200)", "PUT /bucket/key", "data", "x-amz-tagging", "class=public")
		afterLookup(c.change)
		s.expect(who, c.racing, c.line, "", c.headers...)
		s.expect(who, accessDenied, c.line, "", c.headers...)
	}
	// A key that was missing has no tags, which a Deny does not match.
	s.expect(s.root, "(204)", "DELETE /bucket/key", "")
	careful := s.user(allowing("s3:*", "*"), denying("s3:*", "*", onCondition("StringEquals", "s3:ExistingObjectTag/class", "secret")))
	afterLookup(replace)
	s.expect(careful, "ServiceUnavailable", "DELETE /bucket/key?tagging", "")

	before := s.router.Queries.Load()
	s.expect(s.user(allowing("s3:*", "*")), "(200)", "GET /bucket/key", "")
	if s.router.Queries.Load() != before+1 {
		t.Error("tags were looked up although no policy asks for them")
	}
}

func TestAnonymousCallersGetOnlyWhatTheBucketPolicyNames(t *testing.T) {
	s := startTeam(t)
	s.setBucketPolicy(allowing("s3:GetObject s3:PutObject s3:DeleteObject", "bucket/*", toEveryone), allowing("s3:ListBucket", "bucket", toEveryone))
	c, ctx := s.sdk(nil), t.Context()
	s.check(c.PutObject(ctx, &awss3.PutObjectInput{Bucket: new("bucket"), Key: new("new"), Body: strings.NewReader("data")}))
	s.check(c.ListObjectsV2(ctx, &awss3.ListObjectsV2Input{Bucket: new("bucket")}))
	s.fails(accessDenied)(c.ListObjectVersions(ctx, &awss3.ListObjectVersionsInput{Bucket: new("bucket")}))
	s.expect(nil, "(200)", "GET /bucket/new", "")
	s.expect(nil, "(200)", "POST /bucket?delete", "<Delete><Object><Key>new</Key></Object></Delete>")
	s.expect(nil, "NoSuchKey", "GET /bucket/new", "")
	s.expect(nil, "(200)", "GET /bucket/key?versionId=null", "") // the current version
	s.expect(nil, accessDenied, "DELETE /bucket/key?versionId=null", "")
	s.expect(nil, "InvalidRequest", "GET /bucket/key?response-content-type=text/html", "")
	s.expect(nil, "XAmzContentSHA256Mismatch", "PUT /bucket/new", "x", "x-amz-content-sha256", strings.Repeat("0", 64))
	s.expect(nil, accessDenied, "PUT /bucket/new", "x", "x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD")

	for _, header := range []string{rdma.HeaderToken, rdma.HeaderInfo} {
		s.expect(nil, accessDenied, "GET /bucket/key", "", header, rdmaToken)
		s.expect(nil, accessDenied, "PUT /bucket/key", "", header, rdmaToken)
	}
	s.expect(nil, accessDenied, "POST "+rdma.ConnectPath, rdmaOffer)
	if asked := s.nic.take(); len(asked) > 0 {
		t.Error("an anonymous request reached the RDMA server")
	}

	partial := []answer{s.send(t, s.build(&iam.Identity{AccessKey: s.root.AccessKey, Secret: "wrong"}, "GET /bucket/key", "")),
		s.send(t, s.build(&iam.Identity{AccessKey: "UNKNOWN", Secret: "wrong"}, "GET /bucket/key", ""))}
	for _, header := range [][]string{{"Authorization", ""}, {"Authorization", "Bearer x"}, {"X-Amz-Security-Token", "x"}} {
		partial = append(partial, s.send(t, s.build(nil, "GET /bucket/key", "", header...)))
	}
	for _, param := range []string{"X-Amz-Credential", "x-amz-signature", "X-Amz-SignedHeaders", "X-Amz-Expires", "X-Amz-Security-Token", "AWSAccessKeyId", "Signature"} {
		partial = append(partial, s.send(t, s.build(nil, "GET /bucket/key?"+param+"=1", "")))
	}
	for _, a := range partial {
		if a.StatusCode/100 != 4 {
			t.Errorf("%s with %v was served: %d", a.Request.URL, a.Request.Header, a.StatusCode)
		}
	}
}

func TestRDMAStartsOnlyAfterAuthorization(t *testing.T) {
	s := startTeamWith(t, Config{RDMA: rdma.Config{DeclineOK: true}}, iamtest.Options{})
	token := []string{rdma.HeaderToken, rdmaToken}
	banned := s.user(allowing("s3:*", "*"), denying(policy.ActionUseRDMA, "*"))
	for _, who := range []*iam.Identity{s.user(), banned} {
		s.expect(who, accessDenied, "GET /bucket/key", "", token...)
		if a := s.expect(who, accessDenied, "PUT /bucket/key", "", token...); a.StatusCode != http.StatusForbidden {
			t.Errorf("a denied upload was answered %d", a.StatusCode)
		}
	}
	s.expect(banned, accessDenied, "POST "+rdma.ConnectPath, rdmaOffer)
	if asked := s.nic.take(); len(asked) > 0 {
		t.Error("a denied request reached the RDMA server")
	}
	s.expect(banned, "(200)", "GET /bucket/key", "")

	networks := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
	limited := s.cluster.AddUser("limited", iam.Change{Grant: []iam.Grant{{Bucket: "bucket"}}, RDMANetworks: &networks})
	s.expect(limited, "(200)", "GET /bucket/key", "", token...)
	s.expect(limited, "NotImplemented", "POST "+rdma.ConnectPath, rdmaOffer)
	s.expect(s.root, "(200)", "GET /bucket/key", "", token...)
	if asked := s.nic.take(); len(asked) != 3 || asked[0] == nil || asked[1] == nil || asked[2] != nil ||
		!slices.Equal(asked[0].Prefixes, networks) || !slices.Equal(asked[1].Prefixes, networks) {
		t.Errorf("the RDMA server was given the networks %v", asked)
	}
}

// Signature V2 does not sign prefix, so the holder of a URL could change it.
func TestAV2URLListsNothing(t *testing.T) {
	s := startTeam(t)
	presign := func(who *iam.Identity, code, target string) answer {
		return s.expectOf(code, miniosigner.PreSignV2(*s.build(nil, "GET "+target, ""), who.AccessKey, string(who.Secret), 60, false))
	}
	for _, target := range []string{"/", "/bucket", "/bucket?prefix=k", "/bucket?list-type=2", "/bucket?versions", "/bucket?uploads"} {
		if a := presign(s.root, accessDenied, target); !strings.Contains(string(a.body), "s3v4") {
			t.Errorf("%s: %s", target, a.body)
		}
		v4 := s.build(nil, "GET "+target, "")
		signerOf(s.root).Presign(v4, time.Minute)
		s.expectOf("(200)", v4)
		s.expectOf("(200)", miniosigner.SignV2(*s.build(nil, "GET "+target, ""), s.root.AccessKey, string(s.root.Secret), false))
	}
	read := allowing("s3:GetObject", "bucket/*")
	presign(s.user(read), "(200)", "/bucket/key")
	presign(s.user(read, denying("s3:*", "*", onCondition("StringEquals", policy.KeySignatureVersion, "AWS"))), accessDenied, "/bucket/key")
	presign(s.user(read, denying("s3:*", "*", onCondition("NumericGreaterThan", policy.KeySignatureAge, "600000"))), accessDenied, "/bucket/key")
}

func TestAnUnknownDecisionIsNeitherAllowedNorDenied(t *testing.T) {
	s := startTeam(t)
	nobody := s.user()
	s.cluster.Source.Fail(oerr.E("test", oerr.Unavailable, nil))
	s.expect(nobody, "ServiceUnavailable", "GET /bucket/key", "")
	s.expect(nobody, "ServiceUnavailable", "GET /absent/key", "")
}

func TestALockThatStopsDeleteObjectsIsAudited(t *testing.T) {
	s := startTeam(t)
	root := s.sdk(s.root)
	s.check(root.CreateBucket(t.Context(), &awss3.CreateBucketInput{Bucket: new("vault"), ObjectLockEnabledForBucket: new(true)}))
	held, err := root.PutObject(t.Context(), &awss3.PutObjectInput{Bucket: new("vault"), Key: new("held"),
		ChecksumAlgorithm: types.ChecksumAlgorithmCrc32, ObjectLockLegalHoldStatus: types.ObjectLockLegalHoldStatusOn})
	s.check(held, err)
	s.takeEvents()
	out, err := root.DeleteObjects(t.Context(), &awss3.DeleteObjectsInput{Bucket: new("vault"), Delete: &types.Delete{
		Objects: []types.ObjectIdentifier{{Key: new("other")}, {Key: new("held"), VersionId: held.VersionId}}}})
	s.check(out, err)
	if len(out.Errors) != 1 {
		t.Fatalf("errors: %+v", out.Errors)
	}
	if e := s.takeEvents(); len(e) != 1 || e[0].Action != "s3:DeleteObjectVersion" || e[0].Resource != "arn:aws:s3:::vault/held" || !strings.Contains(e[0].Detail, "object lock") {
		t.Errorf("audited as %+v", e)
	}
}
