package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
	"objstore/s3/rdma"
)

// Headers of the protocol (NVIDIA cuObject).
const (
	tokenHeader = "x-amz-rdma-token"
	replyHeader = "x-amz-rdma-reply"
	bytesHeader = "x-amz-rdma-bytes-transferred"

	timeoutHeader     = "x-amz-rdma-timeout"      // rdma.HeaderTimeout, as it is signed
	closingReadHeader = "x-amz-rdma-closing-read" // rdma.HeaderClosingRead
)

// etagHeader selects the kind of ETag that an upload gets.
const etagHeader = "x-amz-objstore-etag"

// noReason is the reason of a decline that came without any.
const noReason = "unnamed"

// Error is an S3 error.
type Error struct {
	Status  int // HTTP
	Code    string
	Message string
	Reason  string // why an RDMA transfer was refused or failed, such as mtu; "" when the server did not say

	retryAfter time.Duration
	bodiless   bool // it answers a HEAD, so the S3 code is unknown
}

func (e *Error) Error() string {
	if e.Code == "" && e.Message == "" {
		return fmt.Sprintf("%d %s: the response is not an S3 error; check that the endpoint is the S3 port, and any proxy before it",
			e.Status, http.StatusText(e.Status))
	}
	return fmt.Sprintf("%d %s: %s", e.Status, e.Code, e.Message)
}

// call is one request.
type call struct {
	method, bucket, key string
	query               string // escaped and sorted
	headers             []sigv4.Header
	body                []byte
	hash                string // "" is UNSIGNED-PAYLOAD
	path                string // "" is the bucket's and key's; escaped
	once                bool   // it names memory: what the server may still do for one sending, another must not be answered for
	reads               bool   // it changes nothing in the store
	small               bool   // it is a Put for which RDMA costs more than it saves
	relaxed             bool   // it is a DC read into memory with relaxed ordering
	dc                  bool   // its token is for DC
	transfers           bool   // it moves object data, so it is spread over the rails
	length              int    // of a GET's range, in bytes; 0 if it is open

	onlyRail *adapter        // of this operation, if it must use that one
	route    *route          // of this operation
	write    *write          // of this operation, if a late duplicate could undo a later write
	node     *node           // of this attempt
	link     *link           // of this attempt
	identity *sigv4.Identity // of this attempt

	askedFeatures bool         // of the node, in this attempt
	otherRails    bool         // a decline that depends on the rail ends the attempt with a railDecline
	declined      *railDecline // the attempt uses HTTP
}

// with returns a copy of the call with one more signed header. name is in lower case.
func (q call) with(name, value string) call {
	q.headers = append(slices.Clip(q.headers), sigv4.Header{Name: name, Value: value})
	return q
}

// inBody reports whether a Put skips RDMA. Other stores get a token at any size.
func (q call) inBody() bool { return q.small && q.node.takesWriteIDs() }

func wholeSeconds(d time.Duration) string { return strconv.FormatInt(int64(d/time.Second), 10) }

// send signs and sends. The caller closes the answer's body.
func (c *Client) send(ctx context.Context, q call) (*http.Response, error) {
	path := q.path
	if path == "" {
		path = "/" + sigv4.Escape(q.bucket)
		if q.key != "" {
			path += "/" + sigv4.Escape(q.key)
		}
	}
	target := q.node.base.Scheme + "://" + q.node.base.Host + path
	if q.query != "" {
		target += "?" + q.query
	}
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	r, err := http.NewRequestWithContext(ctx, q.method, target, bytes.NewReader(q.body))
	if err != nil {
		return nil, err
	}
	// With a body that cannot be had again net/http does not send a GET a second time by itself. It never does that with
	// a PUT of which something was sent, and would send such a body in chunks.
	if q.once && q.method == http.MethodGet {
		r.Body, r.GetBody = io.NopCloser(bytes.NewReader(q.body)), nil
	}
	if q.reads && !q.once && q.method == http.MethodPost {
		r.Header["Idempotency-Key"] = nil // not sent; lets net/http replace a stale connection, as for a GET
	}
	if token := q.identity.SessionToken; token != "" {
		q = q.with(sigv4.TokenHeader, token)
	}
	hash := q.hash
	if hash == "" {
		hash = sigv4.UnsignedPayload
	}
	date, auth := q.identity.Sign(time.Now(), sigv4.Request{Method: q.method, Host: q.node.base.Host, Path: path, Query: q.query, Hash: hash, Extra: q.headers})
	for _, h := range q.headers {
		r.Header.Set(h.Name, h.Value)
	}
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("X-Amz-Content-Sha256", hash)
	r.Header.Set("Authorization", auth)
	response, err := q.link.http.Do(r)
	if err != nil && !connected.Load() {
		err = unsentError{err}
	}
	if err == nil {
		q.node.observe(response)
		if q.write != nil {
			q.write.echoed = response.Header.Get(writeIDHeader) == q.write.id
		}
	}
	return response, err
}

// failure reads an S3 error.
func failure(r *http.Response) *Error {
	e := &Error{Status: r.StatusCode, retryAfter: parseRetryAfter(r.Header.Get("Retry-After"))}
	text, _ := io.ReadAll(io.LimitReader(r.Body, maxErrorBody)) // what is missing shows in an empty code
	var x struct {
		Code, Message, Reason string
		Error                 struct{ Code, Message string } // of STS
	}
	if unmarshalResponse(text, &x) == nil {
		e.Code, e.Message, e.Reason = cmp.Or(x.Code, x.Error.Code), cmp.Or(x.Message, x.Error.Message), x.Reason
	}
	if r.Request != nil {
		e.Message = redact(e.Message, r.Request.Header.Get(customerKeyHeader))
	}
	// The answer to a HEAD has no body. Like the SDKs, name the status, but only if S3 gave it.
	e.bodiless = r.Request != nil && r.Request.Method == http.MethodHead
	if e.bodiless && r.Header.Get("X-Amz-Request-Id") != "" {
		e.Message = http.StatusText(e.Status)
		e.Code = strings.ReplaceAll(e.Message, " ", "")
		e.Message += customerKeyHint(r)
	}
	return e
}

// outcome is what became of a request with a token.
type outcome struct {
	result   Result
	declined bool
	reason   string        // of declining; "" when the server did not say
	body     io.ReadCloser // a GET that was declined and answered over HTTP all the same, or a batch's manifest
	slowDown *Error        // the decline was for overload
	unsent   bool          // no RC connection could be made, so the request was not sent

	closingRead  bool   // the node served the transfer, and has the closing READ
	writes       string // the response's rdma.HeaderWrites
	unregistered error  // the memory could not be registered, so the request was not sent
}

// declinedHeaders reports whether the node may have declined a header that it does not know. Another store may give no
// reason. It has touched no memory.
func (o outcome) declinedHeaders() bool {
	return o.reason == rdma.ReasonForeignHeaders || o.reason == "NotImplemented" || o.reason == noReason
}

func (o outcome) discardBody() {
	if o.body != nil {
		_ = o.body.Close() // nothing of it is needed
	}
}

// overDC sends a request with a DC token.
func (c *Client) overDC(ctx context.Context, q call, l *lease) (outcome, error) {
	q.dc = true
	for again := q.reads; ; again = false {
		out, known, err := c.withDCToken(ctx, q, l)
		if known {
			return out, err
		}
		var broken *url.Error // a connection that had been idle for too long, as a rule
		if !again || errors.Is(err, ErrNotRevoked) || ctx.Err() != nil || !errors.As(err, &broken) || broken.Timeout() {
			return out, err
		}
	}
}

// sendToken sends a request that has a token for n bytes, once. Its results are those of withToken.
func (c *Client) sendToken(ctx context.Context, q call, n int) (out outcome, known bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	q.once = true
	r, err := c.send(ctx, q)
	if err != nil {
		cancel()
		return outcome{}, false, oerr.E("client.request", oerr.OutcomeUnknown, err)
	}
	out, err = judge(r, q.reads, n)
	out.writes = strings.Join(r.Header.Values(rdma.HeaderWrites), ",")
	if r.Request.Response != nil && out.writes == rdma.WritesEnded {
		out.writes = "" // after a redirect, it covers only the last request with this token
	}
	if out.result.RDMA && q.method == http.MethodPost {
		out.body = r.Body
	}
	if out.body != nil {
		out.body = &bodyOf{r.Body, cancel}
		return out, true, err
	}
	_ = r.Body.Close() // it is empty, or was read
	cancel()
	return out, err == nil || ownError(err), err // of other answers it is not known who gave them: a proxy gives up before the server does
}

// ownError reports whether an answer is an S3 error: servers send one when nothing is posted any more.
func ownError(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Code != ""
}

// bodyOf ends the request's context when the body is closed.
type bodyOf struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (b *bodyOf) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}

// judge takes an answer for done over RDMA only when all of it says so: status, reply, and the number of bytes.
func judge(r *http.Response, get bool, n int) (outcome, error) {
	reply := r.Header.Get(replyHeader)
	ok := r.StatusCode == http.StatusOK || r.StatusCode == http.StatusPartialContent
	switch {
	case reply == "501" && get && ok:
		return outcome{declined: true, reason: cmp.Or(r.Header.Get(rdma.HeaderReason), noReason), body: r.Body, result: resultOf(r)}, nil
	case reply == "501":
		e := failure(r)
		return outcome{declined: true, reason: cmp.Or(e.Reason, e.Code, noReason), slowDown: slowDownIn(e)}, nil
	case !ok:
		return outcome{}, failure(r)
	case reply != strconv.Itoa(r.StatusCode):
		return outcome{}, oerr.Errorf("client.request", oerr.OutcomeUnknown, "%s: read %q with status %d, expected the same: the server does not know tokens", replyHeader, reply, r.StatusCode)
	}
	moved, err := strconv.ParseInt(r.Header.Get(bytesHeader), 10, 64)
	if err != nil || moved < 0 || moved > int64(n) || !get && moved != int64(n) {
		return outcome{}, oerr.Errorf("client.request", oerr.OutcomeUnknown, "%s: read %q, expected at most %d", bytesHeader, r.Header.Get(bytesHeader), n)
	}
	res := resultOf(r)
	res.Bytes, res.RDMA = moved, true
	if placed, err := strconv.ParseInt(r.Header.Get(rdma.HeaderBytesPlaced), 10, 64); err == nil {
		res.Placed = min(max(placed, 0), moved)
	}
	return outcome{result: res, closingRead: r.Header.Get(closingReadHeader) == rdma.ClosingReadSupported}, nil
}

func resultOf(r *http.Response) Result {
	res := Result{ETag: strings.Trim(r.Header.Get("Etag"), `"`), VersionID: r.Header.Get("X-Amz-Version-Id"), Size: -1, Bytes: r.ContentLength}
	if _, total, ok := strings.Cut(r.Header.Get("Content-Range"), "/"); ok {
		if n, err := strconv.ParseInt(total, 10, 64); err == nil {
			res.Size = n
		}
	}
	return res
}
