package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// vaultLimiter refuses calls that decrypt the newest bucket key. The nodes' own checks decrypt an older value.
type vaultLimiter struct {
	next http.Handler
	mu   struct {
		sync.Mutex
		seen     []string // bodies of calls to decrypt
		refusals int      // still to come
	}
}

// setRefusals returns how many were left.
func (l *vaultLimiter) setRefusals(n int) (left int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	left, l.mu.refusals = l.mu.refusals, n
	return left
}

func (l *vaultLimiter) refuses(body string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.mu.seen, body) {
		l.mu.seen = append(l.mu.seen, body)
	}
	if l.mu.refusals == 0 || body != l.mu.seen[len(l.mu.seen)-1] {
		return false
	}
	l.mu.refusals--
	return true
}

func (l *vaultLimiter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // Vault refuses a short one
	if strings.Contains(r.URL.Path, "/decrypt/") && l.refuses(string(body)) {
		http.Error(w, `{"errors":["rate limit quota exceeded"]}`, http.StatusTooManyRequests)
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	l.next.ServeHTTP(w, r)
}

func TestFailedCallsToVaultFailNoRequestOfBoto3(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	v := startVault(t)
	python := testenv.AppTool(t, "python/bin/python")
	target, err := url.Parse(strings.TrimSuffix(v.url, "/v1/"))
	must.Succeed(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = v.client.Transport
	limiter := &vaultLimiter{next: forward}
	proxy := httptest.NewServer(limiter)
	t.Cleanup(proxy.Close)
	c := startCluster(t, options{args: []string{"--nodes", "2"},
		env: []string{"OBJ_KMS_VAULT_URL=" + proxy.URL + "/v1/objstore", "OBJ_KMS_VAULT_TOKEN_FILE=" + v.dir + "/token"}})

	for _, tc := range []struct {
		bucket            string
		refusals, threads int
	}{
		{"one-failure", 1, 64}, // boto3's retry quota covers 35 requests
		{"two-failures", 2, 5}, // the node gives up, and boto3 must wait until it asks Vault again
	} {
		s := newStored(t, c, tc.bucket)
		_, err = c.sdk(c.Nodes[0], 1).PutObject(t.Context(), &s3.PutObjectInput{Bucket: &s.bucket, Key: new("key"),
			Body: strings.NewReader("data"), ServerSideEncryption: "AES256"})
		must.Succeed(t, err)

		limiter.setRefusals(tc.refusals)
		ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
		// The second node has not loaded this bucket's key yet.
		cmd := exec.CommandContext(ctx, python, "testdata/many_gets.py", c.Nodes[1].S3, s.bucket, "key", fmt.Sprint(tc.threads))
		cmd.Env = []string{"HOME=" + t.TempDir(), "AWS_EC2_METADATA_DISABLED=true", "AWS_NEW_RETRIES_2026=true",
			"AWS_ACCESS_KEY_ID=" + c.AccessKey, "AWS_SECRET_ACCESS_KEY=" + c.SecretKey}
		out, err := cmd.CombinedOutput()
		cancel()
		if left := limiter.setRefusals(0); err != nil || left > 0 {
			t.Errorf("%s: %v, with %d refusals left: %s", tc.bucket, err, left, testcluster.Tail(string(out)))
		}
	}
}
