package crowd

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"syscall"
	"time"

	"objstore/internal/edge/batchget"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/s3/auth/authtest"
)

// pieceBytes is the most that a client reads or writes at once.
const pieceBytes = 32 * kib

// socketBytes is the size of a client's socket buffers, which the kernel doubles. Left to itself,
// it would let them grow to megabytes, and the node would not notice that the client is slow.
const socketBytes = 64 * kib

func limitBuffers(_, _ string, raw syscall.RawConn) error {
	var setErr error
	err := raw.Control(func(fd uintptr) {
		setErr = errors.Join(
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, socketBytes),
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_SNDBUF, socketBytes))
	})
	return errors.Join(err, setErr)
}

// caller is a user, or an anonymous client, at one address. It writes its requests to connections
// directly, because an http.Client would repeat some that fail.
type caller struct {
	gateway              *testcluster.Node
	address              string
	accessKey, secretKey string
	conn                 *connection // if nil, each request has a new connection
}

type connection struct {
	net.Conn
	answers *bufio.Reader
}

// connect returns a caller that sends all its requests on one connection. Close its conn.
func (u caller) connect() (caller, error) {
	dialer := net.Dialer{Timeout: patience.Limit, LocalAddr: &net.TCPAddr{IP: net.ParseIP(u.address)},
		Control: limitBuffers}
	conn, err := dialer.Dial("tcp", net.JoinHostPort(u.gateway.Host, fmt.Sprint(u.gateway.Port)))
	if err != nil {
		return u, err
	}
	if config := u.gateway.TLS.Transport().TLSClientConfig; config != nil {
		config.ServerName = u.gateway.Host
		conn = tls.Client(conn, config)
	}
	u.conn = &connection{conn, bufio.NewReader(conn)}
	return u, conn.SetDeadline(time.Now().Add(2 * patience.Limit))
}

// An encoding signs a request for a body, and returns the bytes to send.
type encoding func(*authtest.Signer, *http.Request, []byte) []byte

func signed(s *authtest.Signer, req *http.Request, body []byte) []byte {
	s.Sign(req, authtest.Hash(body))
	return body
}

func unsigned(s *authtest.Signer, req *http.Request, body []byte) []byte {
	s.Sign(req, sigv4.UnsignedPayload)
	return body
}

func signedChunks(s *authtest.Signer, req *http.Request, body []byte) []byte {
	req.Header.Set("Content-Encoding", "aws-chunked")
	req.Header.Set("X-Amz-Decoded-Content-Length", fmt.Sprint(len(body)))
	return s.Chunked(body, 64*kib, s.Sign(req, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"), nil)
}

func chunksWithTrailer(s *authtest.Signer, req *http.Request, body []byte) []byte {
	sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body))
	trailer := authtest.Trailer{Name: "x-amz-checksum-crc32", Value: base64.StdEncoding.EncodeToString(sum)}
	req.Header.Set("Content-Encoding", "aws-chunked")
	req.Header.Set("X-Amz-Decoded-Content-Length", fmt.Sprint(len(body)))
	req.Header.Set("X-Amz-Trailer", trailer.Name)
	s.Sign(req, "STREAMING-UNSIGNED-PAYLOAD-TRAILER")
	return s.Chunked(body, mib, "", []authtest.Trailer{trailer})
}

type request struct {
	method, target string
	byteRange      string
	body           []byte
	encode         encoding // default: signed
	client         *client  // sends the body at its pace; nil is full speed
}

// refusal is an answer with an error status.
type refusal struct {
	status     int
	retryAfter string
	Code       string
	Message    string
}

func (r *refusal) Error() string {
	return fmt.Sprintf("status %d, %s: %s", r.status, r.Code, r.Message)
}

// do sends a request once, and calls read with a successful answer.
func (u caller) do(r request, read func(*http.Response) error) error {
	req, err := http.NewRequest(r.method, u.gateway.S3()+r.target, nil)
	if err != nil {
		return err
	}
	if r.byteRange != "" {
		req.Header.Set("Range", r.byteRange)
	}
	if r.encode == nil {
		r.encode = signed
	}
	if u.accessKey != "" {
		signer := authtest.Signer{AccessKey: u.accessKey, Secret: u.secretKey, Region: region, Now: time.Now()}
		r.body = r.encode(&signer, req, r.body)
	}
	if len(r.body) > 0 {
		req.Body = io.NopCloser(r.client.throttle(bytes.NewReader(r.body)))
		req.ContentLength = int64(len(r.body))
	}
	if u.conn == nil {
		if u, err = u.connect(); err != nil {
			return err
		}
		defer u.conn.Close()
	}
	// After a refusal, sending fails but the answer may be there.
	w := bufio.NewWriterSize(u.conn, pieceBytes)
	sendErr := req.Write(w)
	if sendErr == nil {
		sendErr = w.Flush()
	} else if r.client != nil && r.client.quit {
		return errQuit
	}
	res, err := http.ReadResponse(u.conn.answers, req)
	if err != nil {
		return fmt.Errorf("%s got no answer: %w", r.method, errors.Join(sendErr, err))
	}
	if res.StatusCode >= http.StatusMultipleChoices {
		refused := &refusal{status: res.StatusCode, retryAfter: res.Header.Get("Retry-After")}
		_ = xml.NewDecoder(res.Body).Decode(refused) // the status is enough
		return fmt.Errorf("%s: %w", r.method, refused)
	}
	return errors.Join(sendErr, read(res))
}

// call sends a request at full speed, and returns the answer's body.
func (u caller) call(method, target string, body []byte) (answer []byte, err error) {
	err = u.do(request{method: method, target: target, body: body}, func(res *http.Response) error {
		answer, err = io.ReadAll(res.Body)
		return err
	})
	return answer, err
}

func (u caller) put(o object) error { return u.putAs(o, unsigned, nil) }

func (u caller) putAs(o object, encode encoding, c *client) error {
	return u.do(request{method: http.MethodPut, target: o.path(), body: o.body, encode: encode, client: c},
		func(res *http.Response) error { return verify(res.Body, nil) })
}

// putParts stores an object with a multipart upload, one part at a time.
func (u caller) putParts(o object, partBytes int, c *client) error {
	var upload struct {
		ID string `xml:"UploadId"`
	}
	answer, err := u.call(http.MethodPost, o.path()+"?uploads", nil)
	if err != nil {
		return err
	}
	if err := xml.Unmarshal(answer, &upload); err != nil {
		return err
	}
	target, list := o.path()+"?uploadId="+url.QueryEscape(upload.ID), "<CompleteMultipartUpload>"
	for i, part := range slices.Collect(slices.Chunk(o.body, partBytes)) {
		if err := u.do(request{method: http.MethodPut, target: fmt.Sprint(target, "&partNumber=", i+1),
			body: part, encode: unsigned, client: c}, func(res *http.Response) error {
			list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>",
				i+1, res.Header.Get("ETag"))
			return verify(res.Body, nil)
		}); err != nil {
			return err
		}
	}
	_, err = u.call(http.MethodPost, target, []byte(list+"</CompleteMultipartUpload>"))
	return err
}

func (u caller) get(o object) error { return u.getRange(o, 0, len(o.body), nil) }

// getRange downloads and verifies a range at a client's pace, or at full speed if c is nil.
func (u caller) getRange(o object, offset, length int, c *client) error {
	r := request{method: http.MethodGet, target: o.path()}
	if length < len(o.body) {
		r.byteRange = fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)
	}
	return u.do(r, func(res *http.Response) error {
		// A layout has HTTPS exactly if its objects are encrypted.
		if sse := res.Header.Get("X-Amz-Server-Side-Encryption"); (sse != "") != (u.gateway.TLS != nil) {
			return fmt.Errorf("the object's encryption is %q", sse)
		}
		return verify(c.throttle(res.Body), o.body[offset:][:length])
	})
}

// getBatch downloads and verifies objects of one bucket with a batched GET.
func (u caller) getBatch(objects []object) error {
	var batch batchget.Request
	var bodies [][]byte
	for _, o := range objects {
		batch.Entries, bodies = append(batch.Entries, batchget.Entry{Key: o.key}), append(bodies, o.body)
	}
	body, err := json.Marshal(batch)
	if err != nil {
		return err
	}
	r := request{method: http.MethodPost, target: "/" + objects[0].bucket + "?" + batchget.Query, body: body}
	return u.do(r, func(res *http.Response) error {
		manifest, err := batchget.ReadManifest(res.Body, len(objects))
		if err != nil {
			return err
		}
		for _, result := range manifest.Results {
			if !result.OK() {
				return fmt.Errorf("a batch's entry: %w",
					&refusal{status: result.Status, Code: result.Code, Message: result.Message})
			}
		}
		return verify(res.Body, bodies...)
	})
}

// verify reads r to its end, and fails unless it consists of exactly these bodies.
func verify(r io.Reader, bodies ...[]byte) error {
	buffer, offset := make([]byte, pieceBytes), 0
	for _, body := range bodies {
		for want := range slices.Chunk(body, len(buffer)) {
			n, err := io.ReadFull(r, buffer[:len(want)])
			if !bytes.Equal(buffer[:n], want[:n]) {
				return fmt.Errorf("wrong data in the %d bytes at offset %d of the answer", n, offset)
			}
			offset += n
			if err != nil {
				return fmt.Errorf("the answer ended after %d bytes: %w", offset, err)
			}
		}
	}
	if n, err := r.Read(buffer); n > 0 || !errors.Is(err, io.EOF) {
		return errors.Join(fmt.Errorf("the answer did not end after %d bytes", offset), err)
	}
	return nil
}
