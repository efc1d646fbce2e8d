package e2e

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testwait"
)

// Moves yield to clients by the same count.
func TestARequestCountsAsInFlightUntilItEnds(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{nodes: 1})
	client := c.sdk(c.Nodes[0], 1)
	createBucket(t, client, "bucket")
	expect := func(want float64) {
		t.Helper()
		testwait.Await(t, "requests in flight", func() error {
			if have, err := c.metric("objstore_s3_requests_in_flight"); err != nil || have != want {
				return fmt.Errorf("%v, expected %v (%w)", have, want, err)
			}
			return nil
		})
	}
	ctx := testwait.Context(t, patience.Limit)
	signed, err := s3.NewPresignClient(client).PresignPutObject(ctx, &s3.PutObjectInput{Bucket: aws.String("bucket"), Key: aws.String("key")})
	must.Succeed(t, err)
	body, sender := io.Pipe()
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, signed.URL, body)
	must.Succeed(t, err)
	req.ContentLength = 1
	done := make(chan struct{})
	go func() {
		defer close(done)
		if resp, err := http.DefaultClient.Do(req); err == nil {
			_ = resp.Body.Close()
		}
	}()
	expect(1)
	_ = sender.Close()
	<-done
	expect(0)
}
