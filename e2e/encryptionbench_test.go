package e2e

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"objstore/internal/sigv4"
	"objstore/internal/test/benchprobe"
)

// getWithChecksum is a GET as the AWS SDKs send it.
const getWithChecksum = "GET+checksum"

// BenchmarkEncryption compares the CPU time of all nodes for the same requests with and without
// encryption. The two alternate in one bucket, together with a bare AES-GCM pass, and each figure is
// the median of the rounds. Run it with -benchtime 1x; it writes 30 GB.
func BenchmarkEncryption(b *testing.B) {
	for _, nodes := range []int{1, 4} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			c := startBenchNodes(b, nodes, "OBJ_VERIFY_INTERVAL=0")
			if _, err := c.sdk(c.Nodes[0], 10).CreateBucket(b.Context(), &s3.CreateBucketInput{Bucket: aws.String("bench")}); err != nil {
				b.Fatal(err)
			}
			for _, mode := range []types.ServerSideEncryption{"AES256", "aws:kms"} {
				for _, op := range []string{http.MethodGet, getWithChecksum} {
					b.Run(fmt.Sprint(mode, "/", op, "-4KiB"), func(b *testing.B) { c.compareEncryption(b, mode, op, 4<<10, 8, 100, 101) })
				}
			}
			b.Run("AES256/GET-64MiB", func(b *testing.B) { c.compareEncryption(b, "AES256", http.MethodGet, 64<<20, 1, 1, 101) })
			b.Run("AES256/PUT-64MiB", func(b *testing.B) { c.compareEncryption(b, "AES256", http.MethodPut, 64<<20, 1, 1, 81) })
		})
	}
}

func (c *cluster) compareEncryption(b *testing.B, mode types.ServerSideEncryption, method string, size, clients, requests, rounds int) {
	body := randomBytes(1, 1, size)
	var send [2]func() error
	var pids []int
	for _, n := range c.Nodes {
		pids = append(pids, n.PID)
	}
	var plain, added, bare []float64
	pass := gcmPass(b, body)
	for round := range rounds {
		if round == 0 || method == http.MethodGet && requests == 1 && round%4 == 0 { // the cost depends on where the shards are
			send = [2]func() error{c.benchRequest(b, "", method, body), c.benchRequest(b, mode, method, body)}
		}
		var cpu [2]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			before := cpuSeconds(b, pids...)
			var all errgroup.Group
			all.SetLimit(clients)
			for range clients * requests {
				all.Go(send[i])
			}
			if err := all.Wait(); err != nil {
				b.Fatal(err)
			}
			cpu[i] = (cpuSeconds(b, pids...) - before) / float64(clients*requests)
		}
		plain, added, bare = append(plain, cpu[0]), append(added, cpu[1]-cpu[0]), append(bare, pass())
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(1e6*median(plain), "plain-µs")
	b.ReportMetric(1e6*median(added), "added-µs")
	b.ReportMetric(100*median(added)/median(plain), "added-%")
	if requests == 1 {
		b.ReportMetric(median(added)/median(bare), "added/gcm")
	}
}

// benchRequest stores body, and returns a function that stores or reads it again.
func (c *cluster) benchRequest(b *testing.B, mode types.ServerSideEncryption, method string, body []byte) func() error {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}
	url, keys := fmt.Sprint(c.Nodes[0].S3, "/bench/key", len(mode)), aws.Credentials{AccessKeyID: c.AccessKey, SecretAccessKey: c.SecretKey}
	signer := v4.NewSigner()
	send := func(method string) error {
		req, err := http.NewRequestWithContext(b.Context(), method, url, nil)
		if err != nil {
			return err
		}
		if method == getWithChecksum {
			req.Method = http.MethodGet
			req.Header.Set("X-Amz-Checksum-Mode", "ENABLED")
		}
		if method == http.MethodPut {
			if req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body)); mode != "" {
				req.Header.Set("X-Amz-Server-Side-Encryption", string(mode))
			}
		}
		req.Header.Set("X-Amz-Content-Sha256", sigv4.UnsignedPayload)
		if err := signer.SignHTTP(b.Context(), keys, req, sigv4.UnsignedPayload, "s3", c.Region, time.Now()); err != nil {
			return err
		}
		res, err := client.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if got := res.Header.Get("X-Amz-Server-Side-Encryption"); res.StatusCode != http.StatusOK || got != string(mode) {
			return fmt.Errorf("%s: %s, encryption %q", method, res.Status, got)
		}
		_, err = io.Copy(io.Discard, res.Body)
		return err
	}
	if err := send(http.MethodPut); err != nil {
		b.Fatal(err)
	}
	return func() error { return send(method) }
}

// gcmPass returns a function that seals a copy of body in place with one call, and returns the CPU seconds.
func gcmPass(b *testing.B, body []byte) func() float64 {
	block, err := aes.NewCipher(make([]byte, 32))
	if err != nil {
		b.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		b.Fatal(err)
	}
	buf := slices.Grow(bytes.Clone(body), gcm.Overhead())
	return func() float64 {
		before := cpuSeconds(b, os.Getpid())
		gcm.Seal(buf[:0], make([]byte, gcm.NonceSize()), buf, nil)
		return cpuSeconds(b, os.Getpid()) - before
	}
}

func cpuSeconds(b *testing.B, pids ...int) (total float64) {
	for _, pid := range pids {
		seconds, err := benchprobe.CPUSeconds(pid)
		if err != nil {
			b.Fatal(err)
		}
		total += seconds
	}
	return total
}
