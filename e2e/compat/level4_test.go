package compat

import (
	"bytes"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"objstore/admin"
	"objstore/cluster/pki"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/keys/keyfile"
	"objstore/internal/test/must"
	"objstore/keys/nodekey"
)

const (
	onceKey = "once" // written with a write ID, and then overwritten
	writeID = "6f1c0e9a4b7d42e38a55c2d91b03f7ae"
)

// level4 is what a cluster has acknowledged beyond its manifest, using the features of format level 4.
type level4 struct {
	Identities admin.Identities
	Token      string // matches the pattern of a role, and expires at farFuture
	Deadline   int64  // of the write ID
	FirstETag  string // of the write with that ID
	backlog
}

// useNodeKey makes the nodes seal their secrets from their next start. An unpacked cluster keeps its key.
func (c *testCluster) useNodeKey() {
	path := filepath.Join(c.dir, nodeKeyFile)
	if c.nodeKey() == nil {
		must.Succeed(c.t, os.WriteFile(path, []byte(newKeyVersion()+"\n"), 0o600))
	}
	c.setenv(nodekey.Setting + "=" + path)
}

// nodeKey returns nil if the cluster has none.
func (c *testCluster) nodeKey() *pki.NodeKey {
	path := filepath.Join(c.dir, nodeKeyFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	must.Succeed(c.t, err)
	lines, err := keyfile.Parse[[32]byte](string(text))
	must.Succeed(c.t, err)
	key, err := nodekey.New(path, lines)
	must.Succeed(c.t, err)
	return key
}

// rotateClusterKeys finishes a rotation, or runs a whole one.
func (c *testCluster) rotateClusterKeys(via *node) {
	c.t.Helper()
	via.expectOutput(c.t, "ROTATED", "cluster", "rotate-keys", "--now")
}

// writeAndRetire stores objects and an open upload at 2+1, and has them re-encoded to 2+2.
func (c *testCluster) writeAndRetire(m manifest, via *node) {
	t := c.t
	c.poll("the profile 2+1", func() error { return via.succeeds(t, "profile", "set", "2+1") })
	for i := range groupCount {
		m.writer(t, via, bucketName(i)).put("re-encoded/segment", segmentSize)
	}
	w := m.writer(t, via, bucketName(0))
	w.put("re-encoded/file", fileSize)
	w.openUpload("re-encoded/open", types.ChecksumTypeFullObject, partSize)
	c.poll("the profile 2+2", func() error { return via.succeeds(t, "profile", "set", "2+2") })
	via.expectOutput(t, "", "profile", "retire", "2+1", "--wait")
}

func verifyRetired(t *testing.T, via *node) {
	t.Helper()
	got, err := via.admin.Profiles(t.Context())
	must.Succeed(t, err)
	if len(got.Profiles) != 1 || got.Profiles[0].Profile != "2+2" || got.Reencoding != nil {
		t.Fatalf("the profiles are %+v, want only 2+2", got)
	}
}

func withHeader(name, value string) func(*s3.Options) {
	return s3.WithAPIOptions(smithyhttp.SetHeaderValue(name, value))
}

// writeLevel4 leaves the receivers stopped, with a backlog for each.
func (c *testCluster) writeLevel4(m manifest, via *node, r *receivers) *level4 {
	t := c.t
	f := &level4{Token: writePatternRole(t, via), Deadline: time.Now().Add(14 * time.Minute).Unix()}
	f.Identities = storedIdentities(t, via)
	for i := range groupCount {
		out, err := f.putOnce(t, via, bucketName(i))
		must.Succeed(t, err)
		f.FirstETag = *out.ETag
		m.writer(t, via, bucketName(i)).put(onceKey, inlineSize)
	}

	w := m.writer(t, via, bucketName(0))
	data := body("stated", 100)
	sum := sha512.Sum512(data)
	checksum := base64.StdEncoding.EncodeToString(sum[:])
	const modified = "Wed, 01 May 2024 10:00:00 GMT"
	_, err := w.s3.PutObject(t.Context(),
		&s3.PutObjectInput{Bucket: w.bucket, Key: new("stated"), Body: bytes.NewReader(data), ChecksumSHA512: &checksum},
		withHeader("X-Amz-Objstore-Last-Modified", modified))
	must.Succeed(t, err)
	w.record("stated", digest(data))
	if h := w.Objects["stated"].Headers; h["Last-Modified"] != modified || h["X-Amz-Checksum-Sha512"] != checksum {
		t.Fatalf("the stated time or the checksum is missing from %v", h)
	}

	r.subscribe(m, via)
	r.stop()
	f.addBacklog(m.writer(t, via, sourceBucket), "old/")
	return f
}

func (f *level4) verify(t *testing.T, via *node) {
	t.Helper()
	wantJSON(t, "the identities", storedIdentities(t, via), f.Identities)
	session, err := assumeRole(t, via, f.Token)
	must.Succeed(t, err)
	for _, caller := range []func(*s3.Options){session, asOwner} {
		_, err = via.s3.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: new(bucketName(0)), Key: new(onceKey)}, caller)
		must.Succeed(t, err)
	}
}

// writePatternRole creates a user whose policy names an action of level 4, and a role that matches a claim by a pattern.
func writePatternRole(t *testing.T, via *node) (token string) {
	ctx, issuer := t.Context(), oidctest.New(t)
	must.Succeed(t, via.admin.PutPolicy(ctx, "copier", []byte(`{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Action":["s3:GetObject","admin:SetObjectTime"],"Resource":"*"}]}`)))
	_, err := via.admin.CreateUser(ctx, owner, admin.UserRequest{Key: admin.KeyRequest{AccessKey: ownerKey, Secret: ownerSecret},
		AccessChange: admin.AccessChange{Attach: []string{"copier"}}})
	must.Succeed(t, err)
	_, err = via.admin.PutProvider(ctx, "cluster",
		admin.ProviderRequest{Issuer: issuer.URL, Audiences: []string{oidctest.Audience}, Keys: issuer.Keys()})
	must.Succeed(t, err)
	_, err = via.admin.PutRole(ctx, roleName, admin.RoleRequest{Provider: "cluster", User: owner, Subjects: []string{"pod-*"},
		Claims: []admin.Claim{{Name: "team", Value: "stor*", Pattern: true}}})
	must.Succeed(t, err)
	return issuer.Token("pod-1", map[string]any{"team": "storage", "exp": farFuture().Unix()})
}

func (f *level4) putOnce(t *testing.T, via *node, bucket string) (*s3.PutObjectOutput, error) {
	in := &s3.PutObjectInput{Bucket: &bucket, Key: new(onceKey), Body: bytes.NewReader(body(onceKey, 100))}
	return via.s3.PutObject(t.Context(), in,
		withHeader("X-Amz-Objstore-Write-Id", writeID), withHeader("X-Amz-Objstore-Write-Deadline", fmt.Sprint(f.Deadline)))
}

// repeatWrites expects each write with an ID to get its first outcome again. After the deadline, a leader may have removed
// that, and then refuses the write. The manifest shows whether it has replaced the later object.
func (f *level4) repeatWrites(t *testing.T, via *node) {
	t.Helper()
	for i := range groupCount {
		out, err := f.putOnce(t, via, bucketName(i))
		if errorCode(err) == "WriteDeadlineExceeded" && time.Now().Unix() > f.Deadline {
			continue
		}
		must.Succeed(t, err)
		headers := awsmiddleware.GetRawResponse(out.ResultMetadata).(*smithyhttp.Response).Header
		if headers.Get("X-Objstore-Write-Repeated") != "true" || *out.ETag != f.FirstETag {
			t.Fatalf("%s (%s) did not recognize the write in %s: %v", via.Name, via.version, bucketName(i), headers)
		}
	}
}
