package ui

import (
	"bytes"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"objstore/internal/edge/sigv4"
)

// S3Request is a request of the S3 API. With an empty Key it addresses the bucket itself.
type S3Request struct {
	Method      string
	Bucket, Key string
	Query       url.Values
	Header      http.Header
	Body        io.Reader
	Length      int64 // of Body
}

// Object returns the parameters "bucket" and "key" of the URL. Both are required.
func (c *Call) Object() (bucket, key string, err error) {
	if bucket, key = c.Query("bucket"), c.Query("key"); bucket == "" || key == "" {
		err = Invalid("The address must name a bucket and a key. Open the object from its bucket.")
	}
	return bucket, key, err
}

// S3 sends a request as the viewer, and decodes the XML response into result unless that is nil. A *[]byte gets the
// response as it is. A refusal is an [*Error]. After an outage, it sends no more reads.
func (c *Call) S3(req *S3Request, result any) (http.Header, error) {
	if c.Outage != nil && (req.Method == http.MethodGet || req.Method == http.MethodHead) {
		return nil, c.Outage
	}
	r, err := c.signS3(req)
	if err != nil {
		return nil, err
	}
	response, err := handlerTransport{c, c.Backend.S3}.exchange(r)
	if err != nil {
		return nil, err
	}
	header, body := Canonical(response.header), response.body.Bytes()
	if NeedsCustomerKey(header) {
		return header, ErrCustomerKey
	}
	if raw, ok := result.(*[]byte); ok && response.status == http.StatusOK {
		*raw = body // a policy may contain text that looks like an XML error
		return header, nil
	}
	if err := S3Error(response.status, body); err != nil || result == nil {
		c.NoteOutage(err)
		return header, err
	}
	return header, xml.Unmarshal(body, result)
}

// StreamS3 sends a request as the viewer, and writes the response to w as it arrives.
func (c *Call) StreamS3(w http.ResponseWriter, req *S3Request) error {
	r, err := c.signS3(req)
	if err == nil {
		c.serve(c.Backend.S3, w, r)
	}
	return err
}

// ErrCustomerKey explains why the console cannot read an SSE-C object.
var ErrCustomerKey = &Error{Status: http.StatusBadRequest, Message: "The object is encrypted with a customer key (SSE-C), " +
	"which the cluster does not store. Use an S3 client that has the key."}

// NeedsCustomerKey reports whether a response is about an SSE-C object.
func NeedsCustomerKey(header http.Header) bool {
	return header.Get("X-Amz-Server-Side-Encryption-Customer-Algorithm") != ""
}

// S3Error returns the error in an S3 response, or nil. A long request can fail after its status 200 was sent.
func S3Error(status int, body []byte) error {
	var document struct {
		XMLName       xml.Name `xml:"Error"`
		Code, Message string
	}
	isError := xml.Unmarshal(bytes.TrimSpace(body), &document) == nil
	switch {
	case status < http.StatusMultipleChoices && !isError:
		return nil
	case status < http.StatusMultipleChoices:
		status = http.StatusBadGateway
	}
	return &Error{Status: status, Code: document.Code, Message: document.Message}
}

// Presign returns a URL with which anyone can make a GET request as the viewer, until it expires.
func (c *Call) Presign(endpoint *url.URL, req *S3Request, lifetime time.Duration) string {
	path, query := req.path(), url.Values{}
	maps.Copy(query, req.Query)
	if c.Viewer.Token != "" {
		query.Set("X-Amz-Security-Token", c.Viewer.Token)
	}
	return endpoint.Scheme + "://" + endpoint.Host + path + "?" + c.signer().Presign(time.Now(), endpoint.Host, path, query, lifetime)
}

func (c *Call) signer() *sigv4.Signer {
	return sigv4.New(c.Viewer.AccessKey, c.Viewer.Secret, c.Backend.Region, "s3")
}

func (req *S3Request) path() string {
	if req.Key == "" {
		return "/" + sigv4.EscapeQuery(req.Bucket)
	}
	return "/" + sigv4.EscapeQuery(req.Bucket) + "/" + sigv4.Escape(req.Key)
}

func (c *Call) signS3(req *S3Request) (*http.Request, error) {
	if req.Bucket == "-" || (req.Bucket == "" && req.Key != "") { // neither path would address a bucket
		return nil, Invalid("%q is not a bucket name.", req.Bucket)
	}
	signed := sigv4.Request{Method: req.Method, Host: localHost, Path: req.path(), Query: sigv4.CanonicalQuery(req.Query), Hash: sigv4.UnsignedPayload}
	r, err := http.NewRequestWithContext(c.R.Context(), req.Method, "http://"+localHost+signed.Path+"?"+signed.Query, req.Body)
	if err != nil {
		return nil, err
	}
	r.ContentLength = req.Length
	r.Header.Set("Content-Length", strconv.FormatInt(req.Length, 10))
	for name := range req.Header {
		value := req.Header.Get(name)
		r.Header.Set(name, value)
		if name = strings.ToLower(name); strings.HasPrefix(name, "x-amz-") {
			signed.Extra = append(signed.Extra, sigv4.Header{Name: name, Value: value})
		}
	}
	if c.Viewer.Token != "" {
		r.Header.Set("X-Amz-Security-Token", c.Viewer.Token)
		signed.Extra = append(signed.Extra, sigv4.Header{Name: "x-amz-security-token", Value: c.Viewer.Token})
	}
	date, authorization := c.signer().Sign(time.Now(), signed)
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("X-Amz-Content-Sha256", signed.Hash)
	r.Header.Set("Authorization", authorization)
	return r, nil
}
