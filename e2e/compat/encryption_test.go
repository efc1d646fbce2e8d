package compat

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"objstore/internal/keys/sse"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// An object whose key begins with one of these is encrypted in that way. See encryptByPrefix.
const (
	sseS3  = "sse-s3/"
	sseKMS = "sse-kms/" // under namedKey, with a context
	sseC   = "sse-c/"
)

const (
	customerKey = "the customer key for e2e/compat." // frozen objects depend on it
	namedKey    = "finance"

	encryptedBucket  = "encrypted" // has no default encryption
	defaultS3Bucket  = "default-s3"
	defaultKMSBucket = "default-kms"

	twoSegments = 17_001 // the size of a small object with two encrypted segments
)

// encryptByPrefix adds the headers that a key's prefix asks for, so that writers and manifests work for every mode.
func encryptByPrefix(stack *middleware.Stack) error {
	const header = "X-Amz-Server-Side-Encryption"
	encode, sum := base64.StdEncoding.EncodeToString, md5.Sum([]byte(customerKey))
	return stack.Build.Add(middleware.BuildMiddlewareFunc("encryptByPrefix", func(ctx context.Context, in middleware.BuildInput,
		next middleware.BuildHandler) (middleware.BuildOutput, middleware.Metadata, error) {
		r, op := in.Request.(*smithyhttp.Request), awsmiddleware.GetOperationName(ctx)
		setCustomerKey := func(prefix string) {
			r.Header.Set(prefix+"-Customer-Algorithm", "AES256")
			r.Header.Set(prefix+"-Customer-Key", encode([]byte(customerKey)))
			r.Header.Set(prefix+"-Customer-Key-Md5", encode(sum[:]))
		}
		creates := slices.Contains([]string{"PutObject", "CopyObject", "CreateMultipartUpload"}, op)
		switch {
		case creates && strings.Contains(r.URL.Path, sseS3):
			r.Header.Set(header, "AES256")
		case creates && strings.Contains(r.URL.Path, sseKMS):
			r.Header.Set(header, "aws:kms")
			r.Header.Set(header+"-Aws-Kms-Key-Id", namedKey)
			r.Header.Set(header+"-Context", encode([]byte(`{"team":"storage"}`)))
		case r.Method != http.MethodDelete && strings.Contains(r.URL.Path, sseC):
			setCustomerKey(header)
		}
		if strings.Contains(r.Header.Get("X-Amz-Copy-Source"), strings.TrimSuffix(sseC, "/")) {
			setCustomerKey("X-Amz-Copy-Source-Server-Side-Encryption")
		}
		return next.HandleBuild(ctx, in)
	}), middleware.After)
}

// The admin client trusts the system's roots, which a process reads once. So all clusters of a process share a certificate.
var certificate struct {
	*testcluster.Certificate
	pem, keyPEM []byte
}

// useEncryption gives the nodes a key file for their next start, and HTTPS, which SSE-C needs. An unpacked cluster keeps its keys.
func (c *testCluster) useEncryption() {
	t := c.t
	if certificate.Certificate == nil {
		created := testcluster.NewCertificate(t, "127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4")
		pem, err := os.ReadFile(created.File)
		keyPEM, keyErr := os.ReadFile(created.KeyFile)
		must.Succeed(t, errors.Join(err, keyErr))
		certificate.Certificate = created
		certificate.pem = pem
		certificate.keyPEM = keyPEM
	}
	own, dir := *certificate.Certificate, t.TempDir()
	own.File, own.KeyFile = filepath.Join(dir, "public.crt"), filepath.Join(dir, "private.key")
	must.Succeed(t, errors.Join(os.WriteFile(own.File, certificate.pem, 0o600), os.WriteFile(own.KeyFile, certificate.keyPEM, 0o600)))
	t.Setenv("SSL_CERT_FILE", own.File)
	for i, n := range c.nodes {
		n.TLS = &own
		n.setHost(t, i+1)
	}
	if _, err := os.Stat(c.keyFile()); errors.Is(err, os.ErrNotExist) {
		c.writeKeyFile(newKeyVersion())
	}
	c.setenv("OBJ_KMS_KEY_FILE=" + c.keyFile())
}

func (c *testCluster) keyFile() string { return filepath.Join(c.dir, masterKeyFile) }

func newKeyVersion() string {
	key := sse.NewKey()
	return fmt.Sprintf("%x", key[:])
}

// keyVersions returns the lines of the key file, oldest first.
func (c *testCluster) keyVersions() []string {
	text, err := os.ReadFile(c.keyFile())
	must.Succeed(c.t, err)
	return strings.Fields(string(text))
}

// writeKeyFile replaces the file in one step, because running nodes read it.
func (c *testCluster) writeKeyFile(versions ...string) {
	must.Succeed(c.t, os.WriteFile(c.keyFile()+".new", []byte(strings.Join(versions, "\n")+"\n"), 0o600))
	must.Succeed(c.t, os.Rename(c.keyFile()+".new", c.keyFile()))
}

func (c *testCluster) addKeyVersion() { c.writeKeyFile(append(c.keyVersions(), newKeyVersion())...) }

// rotate rewraps every bucket key with the newest version in the key file, and removes the other versions.
func (c *testCluster) rotate(via *node) {
	c.poll("the rotation", func() error {
		rotation, err := via.admin.RotateMasterKeys(c.t.Context())
		if err == nil && !rotation.Rotated() {
			err = fmt.Errorf("%+v", rotation)
		}
		return err
	})
	versions := c.keyVersions()
	c.writeKeyFile(versions[len(versions)-1])
}

func defaultEncryption(masterKey string) *types.ServerSideEncryptionConfiguration {
	rule := types.ServerSideEncryptionRule{BucketKeyEnabled: new(masterKey != ""),
		ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: types.ServerSideEncryptionAes256}}
	if masterKey != "" {
		rule.ApplyServerSideEncryptionByDefault = &types.ServerSideEncryptionByDefault{SSEAlgorithm: types.ServerSideEncryptionAwsKms, KMSMasterKeyID: &masterKey}
		rule.BlockedEncryptionTypes = &types.BlockedEncryptionTypes{EncryptionType: []types.EncryptionType{types.EncryptionTypeSseC}}
	}
	return &types.ServerSideEncryptionConfiguration{Rules: []types.ServerSideEncryptionRule{rule}}
}

// encryptByDefault selects SSE-S3. With a master key, it selects SSE-KMS and blocks SSE-C.
func (w writer) encryptByDefault(masterKey string) {
	_, err := w.s3.PutBucketEncryption(w.t.Context(), &s3.PutBucketEncryptionInput{Bucket: w.bucket,
		ServerSideEncryptionConfiguration: defaultEncryption(masterKey)})
	must.Succeed(w.t, err)
}

// createEncryptedBuckets adds namedKey and the buckets that eachEncryption uses.
func (m manifest) createEncryptedBuckets(t *testing.T, via *node) {
	must.Succeed(t, via.admin.AddMasterKey(t.Context(), namedKey))
	m.writer(t, via, encryptedBucket)
	m.writer(t, via, defaultS3Bucket).encryptByDefault("")
	m.writer(t, via, defaultKMSBucket).encryptByDefault(namedKey)
}

// eachEncryption calls write for each way to encrypt, with the prefix that its keys need. Then it checks that the objects
// with that prefix report that encryption.
func (m manifest) eachEncryption(t *testing.T, via *node, write func(w writer, prefix string)) {
	for _, way := range []struct{ bucket, prefix, header, value string }{
		{encryptedBucket, sseS3, "", "AES256"}, {encryptedBucket, sseKMS, "", "aws:kms"}, {encryptedBucket, sseC, "-Customer-Algorithm", "AES256"},
		{defaultS3Bucket, "", "", "AES256"}, {defaultKMSBucket, "", "", "aws:kms"},
	} {
		w := m.writer(t, via, way.bucket)
		write(w, way.prefix)
		for key, o := range w.Objects {
			if strings.HasPrefix(key, way.prefix) && o.Headers["X-Amz-Server-Side-Encryption"+way.header] != way.value {
				t.Fatalf("%s/%s is not encrypted as %+v: %v", way.bucket, key, way, o.Headers)
			}
		}
	}
}

// writeSmallEncrypted stores little data in every way, because ciphertext does not compress in an archive.
func (m manifest) writeSmallEncrypted(t *testing.T, via *node, folder string) {
	m.eachEncryption(t, via, func(w writer, prefix string) {
		prefix += folder
		w.put(prefix+"empty", 0)
		w.putWith(prefix+"inline", 100, s3.PutObjectInput{ChecksumAlgorithm: types.ChecksumAlgorithmSha256, Metadata: map[string]string{"one": "1"}})
		w.copy(prefix+"inline", prefix+"copy")
		w.put(prefix+"small", twoSegments)
		w.openUpload(prefix+"multipart", types.ChecksumTypeFullObject, twoSegments)
		must.Succeed(t, w.complete(prefix+"multipart"))
		w.openUpload(prefix+"open", types.ChecksumTypeComposite, 1, 100)
	})
}

// writeLargeEncrypted stores an object with shards in files, in every way.
func (m manifest) writeLargeEncrypted(t *testing.T, via *node, folder string) {
	m.eachEncryption(t, via, func(w writer, prefix string) { w.put(prefix+folder+"large", fileSize) })
}

// finishEncryptedUploads gives each open upload a first part that is large enough, and completes it with the second part
// that writeSmallEncrypted stored.
func (m manifest) finishEncryptedUploads(t *testing.T, via *node) {
	m.eachEncryption(t, via, func(w writer, _ string) {
		for key := range w.Uploads {
			w.setPart(key, 0, partSize)
			must.Succeed(t, w.complete(key))
		}
	})
}

// verifyEncryption checks what manifest.verify does not: bucket defaults, ranges, and that SSE-C needs its key.
func verifyEncryption(t *testing.T, via *node) {
	ctx := t.Context()
	for bucket, masterKey := range map[string]string{defaultS3Bucket: "", defaultKMSBucket: namedKey} {
		out, err := via.s3.GetBucketEncryption(ctx, &s3.GetBucketEncryptionInput{Bucket: &bucket})
		must.Succeed(t, err)
		got, want := out.ServerSideEncryptionConfiguration.Rules[0], defaultEncryption(masterKey).Rules[0]
		wantJSON(t, "the default of "+bucket, []any{got.ApplyServerSideEncryptionByDefault, got.BucketKeyEnabled},
			[]any{want.ApplyServerSideEncryptionByDefault, want.BucketKeyEnabled})
	}
	_, err := via.s3.PutObject(ctx, &s3.PutObjectInput{Bucket: new(defaultKMSBucket), Key: new(sseC + "blocked")})
	wantCode(t, err, "AccessDenied")
	_, err = via.s3.GetObject(ctx, &s3.GetObjectInput{Bucket: new(encryptedBucket), Key: new(sseC + "old/small")},
		func(o *s3.Options) { o.APIOptions = nil })
	wantCode(t, err, "InvalidRequest")
	for _, prefix := range []string{sseS3, sseKMS, sseC} {
		key := prefix + "old/small"
		out, err := via.s3.GetObject(ctx, &s3.GetObjectInput{Bucket: new(encryptedBucket), Key: &key, Range: new("bytes=-1000")})
		must.Succeed(t, err)
		data, err := io.ReadAll(out.Body)
		must.Succeed(t, errors.Join(err, out.Body.Close()))
		if digest(data) != digest(body(key, twoSegments)[twoSegments-1000:]) {
			t.Fatalf("the end of %s differs through %s (%s)", key, via.Name, via.version)
		}
	}
}
