package e2e

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testwait"
)

// errNotSent marks a request that no server can have seen: the connection could not be opened.
var errNotSent = errors.New("not sent")

// rawClient speaks S3 without retries: a history is worth something only when every request is one attempt.
type rawClient struct {
	client testclient.Client
}

// rawAnswer is a whole answer.
type rawAnswer struct {
	status int
	etag   string // without quotes
	body   []byte
	header http.Header
}

func newRawClient(c *cluster, timeout time.Duration) *rawClient {
	return &rawClient{testclient.Client{
		AccessKey: c.AccessKey, SecretKey: c.SecretKey, Region: c.Region,
		HTTP: &http.Client{Timeout: timeout, Transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
			MaxIdleConnsPerHost: 64,
			DisableCompression:  true,
		}},
	}}
}

func (rc *rawClient) close() { rc.client.HTTP.CloseIdleConnections() }

// do sends one request. An error other than errNotSent leaves the outcome unknown; so does a status of 500 and more.
func (rc *rawClient) do(ctx context.Context, endpoint, method, bucket, key, query string, body []byte, header ...string) (rawAnswer, error) {
	path := "/" + bucket
	if key != "" {
		path += "/" + sigv4.Escape(key)
	}
	target := endpoint + path
	if query != "" {
		target += "?" + query
	}
	resp, err := rc.client.Do(ctx, method, target, body, header...)
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" {
		err = fmt.Errorf("%w: %w", errNotSent, err)
	}
	return rawAnswer{status: resp.Status, etag: resp.ETag(), body: resp.Body, header: resp.Header}, err
}

// settled is do for those who want the answer and keep no history: a request is made again as long as it has none, or is
// told to come back. Any other answer is the caller's to judge.
func (rc *rawClient) settled(t *testing.T, endpoint, method, bucket, key string, body []byte) (a rawAnswer) {
	t.Helper()
	testwait.Await(t, "an answer to "+method+" "+bucket+"/"+key, func() (err error) {
		a, err = rc.do(context.Background(), endpoint, method, bucket, key, "", body)
		if err == nil && a.status == http.StatusServiceUnavailable {
			err = fmt.Errorf("status %d: %s", a.status, tail(a.body, 400))
		}
		return err
	})
	return a
}

// rawPage is one page of ListObjectsV2.
type rawPage struct {
	Contents []struct {
		Key  string
		ETag string
		Size int64
	}
	IsTruncated           bool
	NextContinuationToken string
}

// list asks for one page after a key.
func (rc *rawClient) list(ctx context.Context, endpoint, bucket, after string, maxKeys int) (rawAnswer, rawPage, error) {
	q := fmt.Sprintf("list-type=2&max-keys=%d", maxKeys)
	if after != "" {
		q += "&start-after=" + url.QueryEscape(after)
	}
	a, err := rc.do(ctx, endpoint, "GET", bucket, "", q, nil)
	var p rawPage
	if err == nil && a.status == 200 {
		err = xml.Unmarshal(a.body, &p)
		for i := range p.Contents {
			p.Contents[i].ETag = strings.Trim(p.Contents[i].ETag, `"`)
		}
	}
	return a, p, err
}

// rawBody is a body of size bytes that no other id has.
func rawBody(id string, size int) []byte {
	line := []byte(id + " " + fmt.Sprint(size) + "\n")
	b := bytes.Repeat(line, size/len(line)+2)
	return b[:max(size, len(line))]
}

// rawETag is the ETag of a body that was put in one piece.
func rawETag(body []byte) string {
	sum := md5.Sum(body)
	return hex.EncodeToString(sum[:])
}
