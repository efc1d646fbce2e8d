package s3rdma

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/client"
	"objstore/internal/test/stores"
)

const tlsOnly = `{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": ["arn:aws:s3:::tls-only", "arn:aws:s3:::tls-only/*"],
	"Condition": {"Bool": {"aws:SecureTransport": "false"}}}`

// checkTLSOnly requires that the Go client and cp move a bucket's bodies by HTTPS under a policy that
// requires TLS, and by RDMA once it allows that.
func (c *cluster) checkTLSOnly(stock *minio.Client, body []byte) {
	ctx, clients := c.t.Context(), c.goClients(func(*client.Config) {})[:2]
	r := &cpRig{stores.New(c.t), c}
	r.randomFile("in/file", int64(len(body)))
	c.bucket(clients[0], "tls-only")
	for i, stage := range []struct{ allow, declined, summary string }{
		{"", "tls_required", "allow objstore:UseRDMA in the bucket policy"},
		{`, {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::root"}, "Action": "objstore:UseRDMA", "Resource": "arn:aws:s3:::tls-only/*"}`, "", "by RDMA"},
	} {
		document := `{"Version": "2012-10-17", "Statement": [` + tlsOnly + stage.allow + `]}`
		c.check(stock.SetBucketPolicy(ctx, "tls-only", document))
		c.awaitPolicy("tls-only", document)
		expect := func(declined string, res client.Result, err error) {
			c.check(err)
			if res.Declined != declined || res.RDMA != (declined == "") {
				c.t.Errorf("got %+v, expected the decline %q", res, declined)
			}
		}
		for _, cl := range clients {
			from, to := c.registered(cl.Register(body)), c.registered(cl.Register(make([]byte, len(body))))
			res, err := cl.Put(ctx, "tls-only", "key", from, len(body))
			expect(stage.declined, res, err)
			res, err = cl.Get(ctx, "tls-only", "key", to, 0, int64(len(body)))
			expect(stage.declined, res, err)
			if !bytes.Equal(to.Bytes(), body) {
				c.t.Error("the body differs")
			}
			res, err = cl.Put(ctx, "bucket", "key", from, len(body))
			expect("", res, err)
		}
		folder := fmt.Sprint("s3://tls-only/", i, "/")
		for _, args := range [][]string{{"in", folder}, {folder, "out"}} {
			cmd := r.cp(args...)
			cmd.Env = append(cmd.Env, "AWS_CA_BUNDLE="+c.tls.File)
			r.succeeds(cmd, stage.summary)
		}
		r.compareAndRemove("in")
	}
	if c.metrics(0).Sum("objstore_s3_rdma_requests_total", `reason="tls_required"`) == 0 {
		c.t.Error("the declines were not counted")
	}
}

// awaitPolicy makes each node read a bucket's policy, which brings its copy up to date.
func (c *cluster) awaitPolicy(bucket, document string) {
	for _, n := range c.nodes {
		stock, err := minio.New(strings.TrimPrefix(n.url(), "https://"),
			&minio.Options{Secure: true, Creds: credentials.NewStaticV4(c.accessKey, c.secretKey, "")})
		c.check(err)
		if stored, err := stock.GetBucketPolicy(c.t.Context(), bucket); stored != document {
			c.t.Fatalf("%s has the policy %s: %v", n.url(), stored, err)
		}
	}
}
