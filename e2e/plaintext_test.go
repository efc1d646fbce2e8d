package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/signer"
	"github.com/minio/minio-go/v7/pkg/sse"

	"objstore/cluster/pki"
	"objstore/e2e/internal/diagnosed"
	"objstore/internal/test/must"
	"objstore/internal/test/ssetest"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// secureCluster has a master key and logs all it can. Only its last node speaks HTTPS.
type secureCluster struct {
	testcluster.Cluster
	t             *testing.T
	root, cert    string // root has all drives and logs
	http          *http.Client
	plain, secure *minio.Client
}

func startSecureCluster(t *testing.T, masterKey string) *secureCluster {
	keyFile, network := filepath.Join(t.TempDir(), "master"), testcluster.MustReserve(t)
	c := &secureCluster{t: t, root: t.TempDir()}
	must.Succeed(t, os.WriteFile(keyFile, []byte(hex.EncodeToString([]byte(masterKey))), 0o600))
	env := testcluster.Settings(append(patientEnv(), "OBJ_KMS_KEY_FILE="+keyFile, "OBJ_LOG_LEVEL=debug", "OBJ_ACCESS_LOG=on",
		"OBJ_ROOT_ACCESS_KEY=rootkey", "OBJ_ROOT_SECRET_KEY=rootsecret")...)
	for i := 1; i <= 4; i++ {
		name := fmt.Sprint("n", i)
		c.Nodes = append(c.Nodes, &testcluster.Node{Name: name, Binary: testcluster.MustBinary(t), Host: network.Host(i),
			Port: testcluster.BasePort, Dirs: []string{filepath.Join(c.root, name)}, Env: env})
	}
	last := c.Nodes[3]
	last.TLS = testcluster.NewCertificate(t, last.Host)
	c.cert, c.http = last.TLS.File, &http.Client{Transport: last.TLS.Transport()}
	testcluster.Manage(t, c)
	must.Succeed(t, c.Form(t.Context()))
	connect := func(n *testcluster.Node) *minio.Client {
		cl, err := minio.New(fmt.Sprint(n.Host, ":", n.Port), &minio.Options{Secure: n == last, Transport: c.http.Transport,
			Creds: credentials.NewStaticV4("rootkey", "rootsecret", ""), Region: "us-east-1", TrailingHeaders: true})
		must.Succeed(t, err)
		return cl
	}
	c.plain, c.secure = connect(c.Nodes[0]), connect(last)
	return c
}

// succeed runs a command until the cluster is ready for it, and returns the folder in which it ran.
func (c *secureCluster) succeed(args ...string) (dir string) {
	testwait.Await(c.t, strings.Join(args, " "), func() error {
		cmd := command(c.Nodes[0].Binary, args...)
		dir = c.t.TempDir()
		cmd.Dir, cmd.Env = dir, append(cmd.Env, "SSL_CERT_FILE="+c.cert)
		if out, err := outputOf(cmd); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return dir
}

func (c *secureCluster) send(method, url string, header http.Header, body []byte) {
	req, err := http.NewRequestWithContext(c.t.Context(), method, url, bytes.NewReader(body))
	must.Succeed(c.t, err)
	req.Header = header
	res, err := c.http.Do(req)
	must.Succeed(c.t, err)
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	if res.StatusCode >= 300 {
		c.t.Fatalf("%s: %s: %s", method, res.Status, text)
	}
}

// postForm builds its own policy, because minio-go leaves the encryption fields unsigned.
func (c *secureCluster) postForm(bucket, key string, fields http.Header, body []byte) {
	now := time.Now().UTC()
	signed := map[string]string{"bucket": bucket, "key": key, "x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-date": now.Format("20060102T150405Z"),
		"x-amz-credential": signer.GetCredential("rootkey", "us-east-1", now, "s3")}
	for name := range fields {
		signed[name] = fields.Get(name)
	}
	var conditions []map[string]string
	for name, value := range signed {
		conditions = append(conditions, map[string]string{name: value})
	}
	policy, err := json.Marshal(map[string]any{"expiration": now.Add(time.Hour).Format(time.RFC3339), "conditions": conditions})
	must.Succeed(c.t, err)
	signed["policy"] = base64.StdEncoding.EncodeToString(policy)
	signed["x-amz-signature"] = signer.PostPresignSignatureV4(signed["policy"], now, "rootsecret", "us-east-1")
	var form bytes.Buffer
	w := multipart.NewWriter(&form)
	for name, value := range signed {
		must.Succeed(c.t, w.WriteField(name, value))
	}
	file, err := w.CreateFormFile("file", "file")
	must.Succeed(c.t, err)
	_, err = file.Write(body)
	must.Succeed(c.t, err)
	must.Succeed(c.t, w.Close())
	c.send(http.MethodPost, c.secure.EndpointURL().String()+"/"+bucket, http.Header{"Content-Type": {w.FormDataContentType()}}, form.Bytes())
}

// uploadEveryWay stores body by each path of the S3 API, and reads it back. Enc is nil for the bucket's default.
func (c *secureCluster) uploadEveryWay(bucket string, enc encrypt.ServerSide, body []byte) {
	t := c.t
	ctx := c.t.Context()
	core := minio.Core{Client: c.secure}
	size := int64(len(body))
	options := minio.PutObjectOptions{ServerSideEncryption: enc}
	headers := http.Header{}
	copyHeaders := http.Header{}
	var customer encrypt.ServerSide
	chunkSigner := c.plain
	if enc != nil {
		enc.Marshal(headers)
		if enc.Type() == encrypt.SSEC {
			customer, chunkSigner = enc, c.secure
			enc.Marshal(copyHeaders)
			encrypt.SSECopy(enc).Marshal(copyHeaders)
		}
	}
	for key, cl := range map[string]*minio.Client{"put": c.secure, "chunked": chunkSigner} {
		_, err := cl.PutObject(ctx, bucket, key, bytes.NewReader(body), size, options)
		must.Succeed(t, err)
	}
	signed, err := c.secure.PresignHeader(ctx, http.MethodPut, bucket, "presigned", time.Hour, nil, headers)
	must.Succeed(t, err)
	c.send(http.MethodPut, signed.String(), headers, body)
	c.postForm(bucket, "form", headers, body)
	_, err = c.secure.CopyObject(ctx, minio.CopyDestOptions{Bucket: bucket, Object: "copy", Encryption: enc},
		minio.CopySrcOptions{Bucket: bucket, Object: "put", Encryption: customer})
	must.Succeed(t, err)

	for _, key := range []string{"part", "copied-part", "unfinished"} {
		id, err := core.NewMultipartUpload(ctx, bucket, key, options)
		must.Succeed(t, err)
		sent, err := core.PutObjectPart(ctx, bucket, key, id, 1, bytes.NewReader(body), size, minio.PutObjectPartOptions{SSE: customer})
		must.Succeed(t, err)
		part := minio.CompletePart{PartNumber: 1, ETag: sent.ETag}
		if key == "copied-part" {
			flat := map[string]string{}
			for name := range copyHeaders {
				flat[name] = copyHeaders.Get(name)
			}
			part, err = core.CopyObjectPart(ctx, bucket, "put", bucket, key, id, 1, 0, size, flat)
			must.Succeed(t, err)
		}
		if key != "unfinished" {
			_, err = core.CompleteMultipartUpload(ctx, bucket, key, id, []minio.CompletePart{part}, minio.PutObjectOptions{})
			must.Succeed(t, err)
		}
	}
	for _, key := range []string{"put", "chunked", "presigned", "form", "copy", "part", "copied-part"} {
		o, err := c.secure.GetObject(ctx, bucket, key, minio.GetObjectOptions{ServerSideEncryption: customer})
		must.Succeed(t, err)
		if got, err := io.ReadAll(o); err != nil || !bytes.Equal(got, body) {
			t.Errorf("%s/%s: read %d of %d bytes, or others: %v", bucket, key, len(got), size, err)
		}
		o.Close()
	}
}

func TestNoUploadPathLeavesPlaintextOrKeysBehind(t *testing.T) {
	t.Parallel()
	marker := rand.Text()
	control := rand.Text()
	masterKey := rand.Text() + "master"
	customerKey := rand.Text() + "client"
	c, ctx := startSecureCluster(t, masterKey), t.Context()
	byKMS, err := encrypt.NewSSEKMS("default", map[string]string{"team": "vision"})
	must.Succeed(t, err)
	byCustomer, err := encrypt.NewSSEC([]byte(customerKey))
	must.Succeed(t, err)
	for bucket, enc := range map[string]encrypt.ServerSide{"default": nil, "sse-s3": encrypt.NewSSE(), "sse-kms": byKMS, "sse-c": byCustomer} {
		must.Succeed(t, c.plain.MakeBucket(ctx, bucket, minio.MakeBucketOptions{}))
		must.Succeed(t, c.plain.EnableVersioning(ctx, bucket)) // nothing is collected before the search
		if enc == nil {
			must.Succeed(t, c.plain.SetBucketEncryption(ctx, bucket, sse.NewConfigurationSSES3()))
		}
		for _, size := range []int{1000, 100_000, 2_200_000} { // in the row, in a segment, in files
			c.uploadEveryWay(bucket, enc, bytes.Repeat([]byte(marker), size/len(marker)))
		}
	}
	// An unencrypted body shows that the search works.
	_, err = c.secure.PutObject(ctx, "sse-s3", "control", strings.NewReader(control), int64(len(control)), minio.PutObjectOptions{})
	must.Succeed(t, err)

	needles := slices.Concat(encodings(marker), encodings(masterKey), encodings(customerKey))
	slices.Sort(needles)
	needles = slices.Compact(needles)
	search := func(place string, content []byte, control string) {
		for _, needle := range needles {
			if bytes.Contains(content, []byte(needle)) {
				t.Errorf("%s has %s", place, needle)
			}
		}
		if !bytes.Contains(content, []byte(control)) {
			t.Errorf("%s lacks the control %s", place, control)
		}
	}
	data := c.Nodes[0].Dirs[0]
	nodeCredentials, err := pki.OpenCredentials(data, nil)
	must.Succeed(t, err)
	key := filepath.Join(c.succeed("admin", "backup", "keygen", "key"), "key")
	backup := filepath.Join(c.succeed("admin", "backup", "all", "--key-file", key+".pub", "--dir", data), "all")
	search("the backup", backupRows(t, backup, key, nodeCredentials), control)
	archives, err := filepath.Glob(c.succeed("admin", "diagnose", "--dir", data) + "/*")
	must.Succeed(t, err)
	search("the diagnose archive", fmt.Append(nil, diagnosed.Unpack(t, archives[0])), "OBJ_KMS_KEY_FILE")
	must.Succeed(t, c.Stop())
	search("the log", readLog(c.Logs()[3]), "bucket=sse-c")
	found := ssetest.Search(t, c.root, append(needles, control)...)
	if len(found) != 1 || found[control] == "" {
		t.Errorf("the drives and logs have %v, expected only the control", found)
	}
}
