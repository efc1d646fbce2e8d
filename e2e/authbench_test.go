package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"objstore/internal/test/benchprobe"
	"objstore/internal/test/testcluster"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"
)

const (
	benchUserPolicy = `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": ["s3:ListAllMyBuckets", "s3:GetBucketLocation"], "Resource": "*"},
		{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::team", "Condition": {"StringLike": {"s3:prefix": "home/${aws:username}/*"}}},
		{"Effect": "Allow", "Action": ["s3:Get*", "s3:List*"], "Resource": "arn:aws:s3:::datasets/*"},
		{"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "Resource": "arn:aws:s3:::team/home/${aws:username}/*"},
		{"Effect": "Deny", "Action": ["s3:DeleteObjectVersion", "s3:BypassGovernanceRetention"], "Resource": "*"}]}`
	benchBucketPolicy = `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::team/*", "Condition": {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}},
		{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::team/*", "Condition": {"StringEquals": {"s3:signatureversion": "AWS"}}},
		{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::team/public/*"},
		{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/backup"}, "Action": "s3:PutObject", "Resource": "arn:aws:s3:::team/backup/*"}]}`
)

// BenchmarkAuthorizedGet compares one node's CPU time for a 4 KiB GET by a user, under an identity policy and a bucket
// policy, with that for root in a bucket without a policy. One iteration is four rounds; run it with -benchtime 30x.
func BenchmarkAuthorizedGet(b *testing.B) {
	c := startBenchNodes(b, 1)
	must := func(_ any, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	admin := func(args ...string) []byte {
		cmd := exec.CommandContext(b.Context(), c.bin, slices.Concat([]string{"admin"}, args, []string{"--dir", c.dir})...)
		cmd.Env = testcluster.Environ()
		out, err := cmd.Output()
		must(out, err)
		return out
	}
	file := filepath.Join(b.TempDir(), "policy.json")
	must(nil, os.WriteFile(file, []byte(benchUserPolicy), 0o600))
	admin("policy", "put", "team", file)
	var key struct {
		AccessKey string `json:"access_key"`
		SecretKey string `json:"secret_key"`
	}
	must(nil, json.Unmarshal(admin("user", "add", "reader", "--policy", "team", "--json"), &key))
	root := c.sdk(c.Nodes[0], 5)
	c.AccessKey, c.SecretKey = key.AccessKey, key.SecretKey
	link := func(client *s3.Client, bucket string) string {
		object := aws.String("home/reader/samples/000123.bin")
		must(root.CreateBucket(b.Context(), &s3.CreateBucketInput{Bucket: &bucket}))
		must(root.PutObject(b.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: object, Body: bytes.NewReader(make([]byte, 4096))}))
		signed, err := s3.NewPresignClient(client).PresignGetObject(b.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: object})
		must(signed, err)
		return signed.URL
	}
	plain, authorized := link(root, "root"), link(c.sdk(c.Nodes[0], 5), "team")
	must(root.PutBucketPolicy(b.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("team"), Policy: aws.String(benchBucketPolicy)}))

	var ratios, base []float64
	for b.Loop() {
		first := c.cpuPerGet(b, plain)
		with := c.cpuPerGet(b, authorized) + c.cpuPerGet(b, authorized)
		ratios, base = append(ratios, with/(first+c.cpuPerGet(b, plain))), append(base, first)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(benchprobe.Median(base)*1e6, "cpu-µs/get")
	b.ReportMetric(benchprobe.Median(ratios), "user/root")
}

// cpuPerGet repeats a GET on two connections, and returns the first node's CPU seconds for one.
func (c *cluster) cpuPerGet(b *testing.B, url string) float64 {
	const connections, each = 2, 2000
	before, beforeErr := benchprobe.CPUSeconds(c.Nodes[0].PID)
	var g errgroup.Group
	for range connections {
		g.Go(func() error {
			req, err := http.NewRequestWithContext(b.Context(), http.MethodGet, url, nil)
			for i := 0; i < each && err == nil; i++ {
				var res *http.Response
				if res, err = http.DefaultClient.Do(req); err == nil {
					_, err = io.CopyN(io.Discard, res.Body, 4096) // an error response is shorter
					res.Body.Close()
				}
			}
			return err
		})
	}
	loadErr := g.Wait()
	after, afterErr := benchprobe.CPUSeconds(c.Nodes[0].PID)
	if err := errors.Join(beforeErr, loadErr, afterErr); err != nil {
		b.Fatal(err)
	}
	return (after - before) / (connections * each)
}
