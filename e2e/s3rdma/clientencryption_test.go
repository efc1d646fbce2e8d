package s3rdma

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/sse"

	"objstore/client"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

const nodeWithoutKMS = 3

// processCertificate serves every repetition of a test, because Go reads SSL_CERT_FILE only once.
var processCertificate *testcluster.Certificate

func (c *cluster) useTLS() {
	if processCertificate == nil {
		cert := testcluster.NewCertificate(c.t, c.address(0), c.address(1), c.address(2), c.address(3))
		for _, file := range []*string{&cert.File, &cert.KeyFile} {
			lasting := filepath.Join(c.fabric, filepath.Base(*file))
			pem, err := os.ReadFile(*file)
			c.check(err)
			c.check(os.WriteFile(lasting, pem, 0o600))
			*file = lasting
		}
		processCertificate = cert
	}
	c.tls = processCertificate
	c.t.Setenv("SSL_CERT_FILE", c.tls.File)
}

// startForEncryption runs four nodes with HTTPS and the master key "tenant". The bucket "by-default"
// encrypts with that key. nodeWithoutKMS has lost its key file, and answers as during an outage of Vault.
func startForEncryption(t *testing.T) (*cluster, *minio.Client) {
	c := &cluster{t: t, fabric: needDevice(t), dir: t.TempDir(), bin: testcluster.MustBinary(t)}
	c.useTLS()
	key, link := testcluster.MasterKey(t), filepath.Join(t.TempDir(), "master.key")
	setting, file, _ := strings.Cut(key, "=")
	c.check(os.Link(file, link))
	c.network(4)
	c.startNodes(4, func(i int) []string {
		if i == nodeWithoutKMS {
			return []string{setting + "=" + link}
		}
		return []string{key}
	})
	c.poll("a master key", func() error {
		_, err := c.nodes[0].Run(t.Context(), "admin", "kms", "add", "tenant", "--dir", c.nodes[0].dir)
		return err
	})
	c.check(os.Remove(link))
	stock, err := minio.New(strings.TrimPrefix(c.nodes[0].url(), "https://"),
		&minio.Options{Secure: true, Creds: credentials.NewStaticV4(c.accessKey, c.secretKey, "")})
	c.check(err)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	c.bucket(cl, "by-default")
	c.check(stock.SetBucketEncryption(t.Context(), "by-default", sse.NewConfigurationSSEKMS("tenant")))
	return c, stock
}

func TestPythonEncrypts(t *testing.T) {
	python := testcluster.Python(t, "pytest", "botocore", "torch", "safetensors")
	c, _ := startForEncryption(t)
	c.runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/encryption"))
}

func TestGoClientEncrypts(t *testing.T) {
	c, stock := startForEncryption(t)
	body := random(testrand.Stream(t), client.MinPart+300_001)
	for _, cl := range c.goClients(func(*client.Config) {}) {
		for _, mode := range []struct {
			bucket     string
			encryption *client.Encryption
			stored     string
		}{
			{"by-default", nil, "aws:kms tenant"},
			{"by-default", client.SSES3(), "AES256 "},
			{"bucket", client.SSEKMS("alias/tenant", map[string]string{"team": "<é>"}), "aws:kms tenant"},
			{"bucket", client.SSEC(body[:32]), "400 Bad Request"},
		} {
			t.Log(cl.Transport(), mode.encryption)
			view, err := cl.WithEncryption(mode.encryption)
			c.check(err)
			for key, want := range c.putEveryWay(view, mode.bucket, body) {
				c.checkEveryRead(view, mode.bucket, key, want)
				info, err := stock.StatObject(t.Context(), mode.bucket, key, minio.StatObjectOptions{})
				const header = "X-Amz-Server-Side-Encryption"
				got := cmp.Or(minio.ToErrorResponse(err).Code,
					info.Headers.Get(header)+" "+info.Headers.Get(header+"-Aws-Kms-Key-Id"))
				if got != mode.stored {
					t.Errorf("a HEAD of %s shows %q, want %q", key, got, mode.stored)
				}
			}
		}
		c.checkKeyRefusals(cl)
	}
	c.checkTLSOnly(stock, body[:300_001])
	c.checkKMSOutage(body)
}

// putEveryWay stores the start of body under several keys, and returns their contents.
func (c *cluster) putEveryWay(cl *client.Client, bucket string, body []byte) map[string][]byte {
	ctx, b := c.t.Context(), c.registered(cl.Register(body))
	objects := map[string][]byte{"inline": body[:100], "whole": body[:300_001]}
	for key, data := range objects {
		res, err := cl.Put(ctx, bucket, key, b, len(data))
		c.check(servedAsAsked(cl, res, err))
	}
	id, err := cl.StartUpload(ctx, bucket, "parts")
	c.check(err)
	var parts []client.Part
	for i, data := range slices.Collect(slices.Chunk(body, client.MinPart)) {
		piece := c.registered(b.Slice(i*client.MinPart, len(data)))
		part, res, err := cl.PutPart(ctx, bucket, "parts", id, i+1, piece, len(data))
		c.check(servedAsAsked(cl, res, err))
		parts = append(parts, part)
	}
	etag, err := cl.Complete(ctx, bucket, "parts", id, parts)
	c.check(err)
	if again, err := cl.Complete(ctx, bucket, "parts", id, parts); err != nil || again != etag { // as in a failover
		c.t.Errorf("a repeated completion gave %q, %v, want %q", again, err, etag)
	}
	objects["parts"] = body
	return objects
}

func (c *cluster) checkEveryRead(cl *client.Client, bucket, key string, want []byte) {
	ctx, b := c.t.Context(), c.buffer(cl, len(want))
	head, err := cl.Head(ctx, bucket, key)
	c.check(err)
	version := client.Version{ETag: head.ETag}
	for _, offset := range []int64{0, head.Size * 9 / 10} {
		check := func(res client.Result, err error) {
			c.t.Helper()
			c.check(servedAsAsked(cl, res, err))
			if !bytes.Equal(b.Bytes()[:res.Bytes], want[offset:]) {
				c.t.Errorf("%s from %d: %+v brought other bytes", key, offset, res)
			}
			clear(b.Bytes())
		}
		check(cl.GetVersion(ctx, bucket, key, version, b, offset, head.Size-offset))
		_, res, err := cl.GetBatch(ctx, bucket, []client.BatchEntry{{Key: key, Version: version, Offset: offset}}, b)
		check(res, err)
	}
	if exists, err := cl.Exists(ctx, bucket, []string{key}); err != nil || !exists[0] {
		c.t.Errorf("Exists of %s: %v, %v", key, exists, err)
	}
}

// checkKeyRefusals expects "whole" to have a customer key.
func (c *cluster) checkKeyRefusals(cl *client.Client) {
	ctx, b := c.t.Context(), c.buffer(cl, 1<<20)
	for want, e := range map[string]*client.Encryption{"InvalidRequest": nil, "AccessDenied": client.SSEC(make([]byte, 32))} {
		view, err := cl.WithEncryption(e)
		c.check(err)
		results, _, err := view.GetBatch(ctx, "bucket", []client.BatchEntry{{Key: "whole"}}, b)
		c.check(err)
		_, err = view.Get(ctx, "bucket", "whole", b, 0, 0)
		if clientErrorCode(err) != want || clientErrorCode(results[0].Err) != want {
			c.t.Errorf("with %s: %v, and in a batch %v; want %s", e, err, results[0].Err, want)
		}
		if _, err = view.Head(ctx, "bucket", "whole"); err == nil || !strings.Contains(err.Error(), "customer key") {
			c.t.Errorf("HEAD with %s: %v, want the cause", e, err)
		}
	}
	view, err := cl.WithEncryption(client.SSEKMS("unknown", nil))
	c.check(err)
	_, err = view.Put(ctx, "bucket", "refused", b, 1<<20)
	if clientErrorCode(err) != "KMS.DisabledException" || client.IsOutcomeUnknown(err) {
		c.t.Errorf("PUT with an unknown master key: %v", err)
	}
}

// checkKMSOutage reads "parts", which holds want.
func (c *cluster) checkKMSOutage(want []byte) {
	alone := c.client(nodeWithoutKMS, nil)
	_, err := alone.Get(c.t.Context(), "by-default", "parts", c.buffer(alone, len(want)), 0, 0)
	if clientErrorCode(err) != "ServiceUnavailable" {
		c.t.Errorf("GET without a KMS: %v", err)
	}
	both := c.client(nodeWithoutKMS, func(cfg *client.Config) { cfg.Endpoint += "," + c.nodes[0].url() })
	for range 4 {
		b := c.buffer(both, len(want))
		res, err := both.Get(c.t.Context(), "by-default", "parts", b, 0, 0)
		c.check(servedAsAsked(both, res, err))
		if !bytes.Equal(b.Bytes(), want) {
			c.t.Error("the failover brought other bytes")
		}
	}
}
