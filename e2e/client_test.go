package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"objstore/internal/test/patience"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testsdk"
	"objstore/internal/test/testwait"
)

// sdk is an S3 client of one node. It tries each request attempts times.
func (c *cluster) sdk(n node, attempts int) *s3.Client {
	return testsdk.S3(n.S3, c.Region, c.AccessKey, c.SecretKey,
		func(o *s3.Options) { o.RetryMaxAttempts = attempts })
}

func createBucket(t *testing.T, cl *s3.Client, bucket string) {
	t.Helper()
	_, err := cl.CreateBucket(testwait.Context(t, patience.Limit), &s3.CreateBucketInput{Bucket: &bucket})
	if a, _ := answered(err); err != nil && a.code != alreadyMine {
		t.Fatal(err)
	}
}

// alreadyMine is what a client may hear that made a bucket, had no answer in time, and asked again.
const alreadyMine = "BucketAlreadyOwnedByYou"

func putObject(t *testing.T, cl *s3.Client, bucket, key string, body []byte) error {
	_, err := cl.PutObject(testwait.Context(t, patience.Limit), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(body)})
	return err
}

// readBack reads an object and compares it with what it should be.
func readBack(t *testing.T, cl *s3.Client, bucket, key string, want digest) error {
	got, err := readDigest(t, cl, bucket, key)
	if err == nil && got != want {
		err = fmt.Errorf("%s/%s: read %s, expected %s", bucket, key, got, want)
	}
	return err
}

func readDigest(t *testing.T, cl *s3.Client, bucket, key string) (digest, error) {
	out, err := cl.GetObject(testwait.Context(t, patience.Limit), &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	if err != nil {
		return digest{}, err
	}
	defer out.Body.Close()
	return digestOf(out.Body)
}

// digest stands for a body.
type digest struct {
	size int64
	sum  uint64
}

func (d digest) String() string {
	return fmt.Sprintf("%d bytes with hash %016x", d.size, d.sum)
}

var digestSeed = maphash.MakeSeed()

func digestOf(r io.Reader) (digest, error) {
	h := new(maphash.Hash) // many times faster than SHA-256
	h.SetSeed(digestSeed)
	n, err := io.Copy(h, r)
	return digest{n, h.Sum64()}, err
}

func digestBytes(b []byte) digest {
	d, _ := digestOf(bytes.NewReader(b))
	return d
}

// answer is what a failed request was answered with.
type answer struct {
	status     int
	code       string
	message    string
	retryAfter string
}

// answered takes the answer out of an SDK error; false when no answer came.
func answered(err error) (a answer, ok bool) {
	var re *smithyhttp.ResponseError
	if !errors.As(err, &re) || re.Response == nil {
		return a, false
	}
	a.status, a.retryAfter = re.HTTPStatusCode(), re.Response.Header.Get("Retry-After")
	var ae smithy.APIError
	if errors.As(err, &ae) {
		a.code, a.message = ae.ErrorCode(), ae.ErrorMessage()
	}
	return a, true
}

// metric sums one series, given with its labels as in the text, or all series of a name, over all nodes.
func (c *cluster) metric(series string) (float64, error) {
	sum := 0.0
	for _, n := range c.Nodes {
		v, err := nodeMetric(n, series)
		if err != nil {
			return 0, err
		}
		sum += v
	}
	return sum, nil
}

func nodeMetric(n node, series string) (float64, error) {
	metrics, err := testclient.Scrape(&http.Client{Timeout: 20 * time.Second}, n.Admin)
	return metrics.Sum(series), err
}
