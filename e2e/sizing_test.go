package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// pausedReader blocks until it is closed, and then is empty.
type pausedReader chan struct{}

func (p pausedReader) Read([]byte) (int, error) {
	<-p
	return 0, io.EOF
}

// Large put buffers admit more streamed uploads than the transport's default of 64 connections to a peer.
//
//test:alone
func TestOpenUploadsLeaveConnectionsForReads(t *testing.T) {
	// An upload connects after its first 2 MiB, and sends 1 MiB to each of three peers. It may give up a slow one.
	const uploads, connected, sentBytes, remoteBytes = 80, 72, 5 << 19, 3 << 20
	c := startCluster(t, options{env: []string{"OBJ_PUT_BUFFER_BYTES=2GiB", "OBJ_IDLE_TIMEOUT=10m", "OBJ_SHARD_TLS=off", "OBJ_DIAL_TIMEOUT=30s"}})
	gateway := c.Nodes[0]
	cl, body := c.sdk(gateway, 3), testrand.Bytes(3<<20, 1, 1)
	createBucket(t, cl, "sizing")
	must.Succeed(t, putObject(t, cl, "sizing", "stored", body))
	resume := make(pausedReader)
	var puts errgroup.Group
	for i := range uploads {
		puts.Go(func() error {
			paused := io.MultiReader(bytes.NewReader(body[:sentBytes]), resume, bytes.NewReader(body[sentBytes:]))
			return putStream(t, cl, fmt.Sprint("open", i), paused, len(body))
		})
	}
	testwait.Await(t, "the uploads to connect", func() error {
		sent, err := nodeMetric(gateway, `objstore_shard_bytes_total{op="put",transport="tcp"}`)
		if err == nil && sent < connected*remoteBytes {
			err = fmt.Errorf("%.0f bytes of shards have been sent", sent)
		}
		return err
	})
	if err := readBack(t, cl, "sizing", "stored", digestBytes(body)); err != nil {
		t.Errorf("GET beside %d open uploads: %v", uploads, err)
	}
	close(resume)
	if err := puts.Wait(); err != nil {
		t.Error(err)
	}
}

// putStream uploads a body that cannot be rewound, in one attempt.
func putStream(t *testing.T, cl *s3.Client, key string, body io.Reader, length int) error {
	signed, err := s3.NewPresignClient(cl).PresignPutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("sizing"), Key: &key})
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, signed.URL, body)
	if err != nil {
		return err
	}
	req.ContentLength = int64(length)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("PUT %s: %s", key, resp.Status)
	}
	return nil
}

//test:alone
func TestADevNodeStaysUnder512MiB(t *testing.T) {
	testcluster.Soak(t)
	c := startCluster(t, options{defaults: true})
	cl, body := c.sdk(c.Nodes[0], 10), testrand.Bytes(8<<20, 1, 2)
	createBucket(t, cl, "sizing")
	want := digestBytes(body)
	for _, mode := range []types.ServerSideEncryption{"", types.ServerSideEncryptionAes256} {
		var clients errgroup.Group
		for i := range 48 {
			clients.Go(func() error {
				put := &s3.PutObjectInput{Bucket: aws.String("sizing"), Key: aws.String(fmt.Sprint(i)), Body: bytes.NewReader(body), ServerSideEncryption: mode}
				if _, err := cl.PutObject(t.Context(), put); err != nil {
					return err
				}
				return readBack(t, cl, "sizing", *put.Key, want)
			})
		}
		must.Succeed(t, clients.Wait())
	}
	for _, n := range c.Nodes {
		peak, err := benchprobe.PeakResidentBytes(n.PID)
		if err != nil || peak >= 512<<20 {
			t.Errorf("%s: peak resident memory of %d MiB: %v", n.Name, peak>>20, err)
		}
		t.Logf("%s: peak resident memory of %d MiB", n.Name, peak>>20)
	}
}
