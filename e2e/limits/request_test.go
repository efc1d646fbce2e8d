package limits

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testclient"
)

// route is one case of a route table, on any port.
type route struct {
	name   string
	status int  // of the answer, when the node has room for the request
	inCI   bool // the others run only in soak
	// conflicts says that a request gets 409 if a concurrent one changes its subject first.
	conflicts bool
	// callers, if set, limits the requests to a route that costs much time. It must be enough to
	// fill the pools that the route uses.
	callers int
	// prepare stores what the route's largest request or answer needs.
	prepare func(t *testing.T, n *node) sender
}

// sender makes a new request from a user. It is safe for concurrent use.
type sender func(user) *http.Request

// request describes a request that is signed with Signature Version 4.
type request struct {
	endpoint     string // default: the S3 port
	service      string // default: s3
	method, path string // path is not escaped
	query        string // as in a URL, in any order
	header       map[string]string
	body         []byte
	anonymous    bool
}

// signed returns the sender of r. It hashes the body only once.
func (n *node) signed(r request) sender {
	query, err := url.ParseQuery(r.query)
	if err != nil {
		panic(err)
	}
	sha, sum := sha256.Sum256(r.body), md5.Sum(r.body)
	return func(u user) *http.Request {
		target := cmp.Or(r.endpoint, n.Nodes[0].S3) + sigv4.Escape(r.path) + "?" + sigv4.CanonicalQuery(query)
		req, err := http.NewRequest(r.method, strings.TrimSuffix(target, "?"), bytes.NewReader(r.body))
		if err != nil {
			panic(err)
		}
		for name, value := range r.header {
			req.Header.Set(name, value)
		}
		if r.anonymous {
			return req
		}
		client := testclient.Client{AccessKey: u.accessKey, SecretKey: u.secretKey, Region: n.Region, Service: r.service}
		client.Sign(req, hex.EncodeToString(sha[:]))
		if len(r.body) > 0 {
			req.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
		}
		return req
	}
}

// do sends a request once, and reads the whole answer.
func (n *node) do(req *http.Request) (status int, body []byte, err error) {
	resp, err := testclient.Client{HTTP: n.client}.Send(req)
	return resp.Status, resp.Body, err
}

// try is do for a request that has to succeed.
func (n *node) try(u user, r request) ([]byte, error) {
	status, body, err := n.do(n.signed(r)(u))
	if err == nil && status >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %.60s?%s: status %d: %.400s", r.method, r.path, r.query, status, body)
	}
	return body, err
}

// must is try that ends the test on a failure.
func (n *node) must(t *testing.T, u user, r request) []byte {
	t.Helper()
	body, err := n.try(u, r)
	must.Succeed(t, err)
	return body
}

// dial opens a connection for req. Its buffer is small, so that an unread answer stays in the node.
func dial(req *http.Request) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", req.URL.Host, patience.Limit)
	if err != nil {
		return nil, err
	}
	err = cmp.Or(conn.(*net.TCPConn).SetReadBuffer(16<<10), conn.SetDeadline(time.Now().Add(2*patience.Limit)))
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}
