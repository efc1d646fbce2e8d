package proxy

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
)

// A proxy must pass each event at once, and must not turn an abort into a clean end.
func TestAWatchStreamsThroughEachFile(t *testing.T) {
	t.Parallel()
	s := startStore(t, 1, false, trusted)
	eachFile(t, []string{s.node.S3()}, func(t *testing.T, p *proxy) {
		c, bucket := p.from(s.client), strings.ToLower(strings.ReplaceAll(t.Name(), "/", "-"))
		c.signed(t, "PUT", "/"+bucket, "").expect(t, 200)
		c.signed(t, "PUT", "/"+bucket+"?policy=", `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
			"Action": "s3:ListenBucketNotification", "Resource": "arn:aws:s3:::`+bucket+`"}]}`).expect(t, 204)
		ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, p.s3+"/"+bucket+"?events=s3:ObjectCreated:*", nil)
		must.Succeed(t, err)
		answer, err := c.Do(r)
		must.Succeed(t, err)
		defer answer.Body.Close()

		c.signed(t, "PUT", "/"+bucket+"/new", "data").expect(t, 200)
		lines := bufio.NewReader(answer.Body)
		for line := ""; !strings.Contains(line, `"key":"new"`); {
			line, err = lines.ReadString('\n')
			must.Succeed(t, err)
		}
		c.signed(t, "DELETE", "/"+bucket+"/new", "").expect(t, 204)
		c.signed(t, "DELETE", "/"+bucket, "").expect(t, 204)
		if rest, err := io.ReadAll(lines); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the stream ended with %q, %v", rest, err)
		}
	})
}
