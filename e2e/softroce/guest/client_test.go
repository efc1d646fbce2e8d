package guest

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testclient"
)

const (
	bucket        = "softroce"
	maxErrorText  = 4 << 10 // bytes
	dialLimit     = 10 * time.Second
	bigLimit      = 5 * time.Minute // of one request with a large body
	overrunLimit  = 5 * time.Second // how long after its limit a request may still end
	maxIdlePerEnd = 32
)

// client speaks S3 without trying again: what is judged is every single request.
type client struct {
	http *http.Client
}

func newClient() *client {
	return &client{&http.Client{Transport: &http.Transport{
		DialContext: (&net.Dialer{Timeout: dialLimit}).DialContext, MaxIdleConnsPerHost: maxIdlePerEnd, DisableCompression: true}}}
}

// statusError is an answer other than 2xx.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.status, e.text) }

// lateError is a request that did not end by its deadline.
type lateError struct{ took time.Duration }

func (e *lateError) Error() string { return fmt.Sprintf("took %s", e.took) }

// do sends one request and hands the answer's body to use. It ends by the deadline of limit or is a lateError.
func (c *client) do(limit time.Duration, n *node, method, key, query string, send io.Reader, size int64, use func(*http.Response) error, header ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	begin := time.Now()
	err := c.once(ctx, n, method, key, query, send, size, use, header)
	if took := time.Since(begin); took > limit+overrunLimit || errors.Is(err, context.DeadlineExceeded) {
		return errors.Join(&lateError{took}, err)
	}
	return err
}

func (c *client) once(ctx context.Context, n *node, method, key, query string, send io.Reader, size int64, use func(*http.Response) error, header []string) error {
	path := "/" + bucket
	if key != "" {
		path += "/" + key
	}
	target := n.s3 + path
	if query != "" {
		target += "?" + query
	}
	if size == 0 {
		send = nil
	}
	req, err := http.NewRequestWithContext(ctx, method, target, send)
	if err != nil {
		return err
	}
	req.ContentLength = size
	testclient.Client{AccessKey: accessKey, SecretKey: secretKey, Region: region}.Sign(req, sigv4.UnsignedPayload)
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 300 {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorText))
		return &statusError{resp.StatusCode, string(text)}
	}
	return use(resp)
}

func drain(r *http.Response) error {
	_, err := io.Copy(io.Discard, r.Body)
	return err
}

func (c *client) makeBucket(n *node) error {
	return c.do(bigLimit, n, "PUT", "", "", nil, 0, drain)
}

func (c *client) put(limit time.Duration, n *node, key string, b body) error {
	return c.do(limit, n, "PUT", key, "", b.reader(0, b.size), b.size, drain)
}

// get reads the whole object and compares every byte.
func (c *client) get(limit time.Duration, n *node, key string, b body) error {
	return c.do(limit, n, "GET", key, "", nil, 0, func(r *http.Response) error { return b.check(r.Body, 0, b.size) })
}

// getRange reads length bytes from off on.
func (c *client) getRange(limit time.Duration, n *node, key string, b body, off, length int64) error {
	return c.do(limit, n, "GET", key, "", nil, 0, func(r *http.Response) error {
		if r.StatusCode != http.StatusPartialContent {
			return fmt.Errorf("read status %d, expected 206", r.StatusCode)
		}
		return b.check(r.Body, off, length)
	}, "Range", fmt.Sprintf("bytes=%d-%d", off, off+length-1))
}

// putParts uploads the body in parts of partSize.
func (c *client) putParts(limit time.Duration, n *node, key string, b body, partSize int64) error {
	var begun struct{ UploadId string }
	err := c.do(limit, n, "POST", key, "uploads=", nil, 0, func(r *http.Response) error { return xml.NewDecoder(r.Body).Decode(&begun) })
	if err != nil {
		return err
	}
	var list strings.Builder
	list.WriteString("<CompleteMultipartUpload>")
	for off, number := int64(0), 1; off < b.size; off, number = off+partSize, number+1 {
		length := min(partSize, b.size-off)
		etag := ""
		query := fmt.Sprintf("partNumber=%d&uploadId=%s", number, sigv4.EscapeQuery(begun.UploadId))
		err := c.do(limit, n, "PUT", key, query, b.reader(off, length), length, func(r *http.Response) error {
			etag = r.Header.Get("ETag")
			return drain(r)
		})
		if err != nil {
			return fmt.Errorf("part %d: %w", number, err)
		}
		fmt.Fprintf(&list, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", number, etag)
	}
	list.WriteString("</CompleteMultipartUpload>")
	text := list.String()
	return c.do(limit, n, "POST", key, "uploadId="+sigv4.EscapeQuery(begun.UploadId), strings.NewReader(text), int64(len(text)), func(r *http.Response) error {
		answer, err := io.ReadAll(r.Body)
		if err == nil && !strings.Contains(string(answer), "<CompleteMultipartUploadResult") {
			err = fmt.Errorf("complete: read %s", answer)
		}
		return err
	})
}
