package s3

import (
	"crypto/md5"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"objstore/internal/base/hash/md5sha256"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/shard"
)

// bodyGrace is how long a request keeps its slot while its body arrives. Small uploads thus keep
// theirs, and the slots bound how many of them commit at once.
const bodyGrace = 20 * time.Millisecond

// chunkedRead bounds a Read of a body with Transfer-Encoding: chunked. net/http returns from it
// only when the buffer is full or the chunk ends, and boto3's chunks have 1 MiB, so a slow upload
// would look idle. This is one TLS record, and takes 4 s at minRate.
const chunkedRead = 16 << 10

// bodyReader reads the body as it is on the wire, under a deadline that each stretch of progress renews.
type bodyReader struct {
	body  io.Reader
	w     *responseWriter
	idle  time.Duration
	armed time.Time
	spent time.Duration // in Read; the time in which the node does not read is not the client's
	n     int64
	ended bool        // io.EOF was seen
	cut   atomic.Bool // Interrupt was called
	pause *time.Timer // pauses the request after bodyGrace

	upload   bool    // the body is object data
	observer Metrics // nil unless it is
}

// Interrupt makes a Read fail that is blocked in another goroutine, and all later ones.
func (b *bodyReader) Interrupt() {
	b.cut.Store(true)
	b.w.readExpired.Store(true)
	_ = b.w.rc.SetReadDeadline(time.Unix(1, 0))
}

// arm renews the deadline, but not at every Read, because that costs a timer.
func (b *bodyReader) arm(now time.Time) {
	step := b.idle / 64
	if now.Sub(b.armed) < step {
		return
	}
	if b.armed = now; b.n == 0 {
		b.w.arm(now) // the first Read may write 100 Continue, long after the request has arrived
	}
	// A body that trickles holds a connection that others may need: after the idle time it has to have kept up minRate.
	behind := max(b.spent-time.Duration(b.n/minRate)*time.Second, 0)
	_ = b.w.rc.SetReadDeadline(now.Add(b.idle - behind + step))
	if b.cut.Load() {
		_ = b.w.rc.SetReadDeadline(time.Unix(1, 0))
	}
}

func (b *bodyReader) Read(p []byte) (int, error) {
	if b.pause == nil && !b.ended && b.w.slot.q != nil { // a form is admitted between two reads
		b.pause = time.AfterFunc(bodyGrace, b.w.slot.pause)
	}
	if len(p) > chunkedRead && b.w.r.ContentLength < 0 {
		p = p[:chunkedRead]
	}
	began := time.Now()
	b.arm(began)
	n, err := b.body.Read(p)
	waited := time.Since(began)
	b.spent += waited
	b.w.clientWait.add(waited)
	b.n += int64(n)
	b.w.chargeReceived(b.n)
	if b.observer != nil {
		b.observer.ObserveReceived(n)
	}
	if err == nil {
		return n, nil
	}
	if err == io.EOF {
		b.disarm()
		if b.pause != nil && !b.pause.Stop() && !b.upload { // see requestSlot
			b.w.slot.resume()
		}
		return n, io.EOF
	}
	var ne net.Error
	code := apierr.IncompleteBody
	if errors.As(err, &ne) && ne.Timeout() {
		code = apierr.RequestTimeout
		b.w.readExpired.Store(true)
	}
	return n, &apierr.Error{Code: code, Err: err}
}

// disarm takes the deadline away at the body's end: what comes after it is not the body's time. After an error the
// deadline stays, because net/http reads on from a body that was not finished; it clears it before the next request.
func (b *bodyReader) disarm() {
	b.ended = true
	if !b.armed.IsZero() {
		b.armed = time.Time{}
		_ = b.w.rc.SetReadDeadline(time.Time{})
	}
}

// payload is a request's body with everything that was promised about it.
type payload struct {
	promise
	r      io.Reader
	dma    shard.DMA         // of r, if the body comes by RDMA
	chunks *auth.ChunkReader // nil unless aws-chunked
	length int64
	cut    func() // makes a blocked Read of r fail; nil over RDMA, which has a limit of its own
	// Digests that run over the body; nil where there is nothing to compare and nothing to store.
	md5, sha, sum hash.Hash
	wantMD5       []byte
	wantSHA       [32]byte
	fused         bool // md5 and sha share one state: writing to md5 feeds both
	defaultSum    bool // sum is only stored, because the request promised no value

	// The checksum that a part's upload needs, if the request does not bring it.
	uploadSum       hash.Hash
	uploadAlgorithm uint8

	audited *auditedBody // may be nil

	admitWait time.Duration // over RDMA, how long the body may wait for buffers; otherwise 0
}

// openBody checks everything that can be known of a body before it is read. etag says that the body gets one, which may
// be an MD5 that nobody promised. Call close.
func (q *request) openBody(limit int64, over apierr.Code, etag bool) (*payload, error) {
	p := &payload{audited: q.auditBody()}
	var err error
	if q.op.body || q.r.ContentLength != 0 { // otherwise checksum headers are irrelevant
		if p.promise, err = readPromise(q.r.Header); err != nil {
			return nil, err
		}
	}
	if err := p.readMD5(q.r.Header); err != nil {
		return nil, err
	}
	if p.length, err = q.bodyLength(); err != nil {
		return nil, err
	}
	if q.servesRDMA() {
		p.length = q.rdma.verdict.Size
	}
	if p.length > limit {
		return nil, apierr.New(over).With("ProposedSize", itoa(p.length)).With("MaxSizeAllowed", itoa(limit))
	}
	var fast bool
	if etag {
		if fast, err = q.fastETag(); err != nil {
			return nil, err
		}
	}
	if p.wantMD5 != nil || etag && md5ETag(fast, p.length) {
		p.md5 = q.newMD5(p.length)
	}
	if p.algorithm != nil {
		p.sum = p.algorithm.create()
	}
	return p, q.attach(p)
}

// attach connects the payload to the wire as the mode of the signature says. An unknown mode is refused here too.
func (q *request) attach(p *payload) error {
	if q.servesRDMA() {
		return q.attachRDMA(p)
	}
	q.body = q.newBodyReader()
	p.r, p.cut = q.body, q.body.Interrupt
	mode := q.grant.Mode
	if v := q.r.Header.Get("X-Amz-Decoded-Content-Length"); v != "" && q.op.body && !mode.Streaming() && v != itoa(p.length) {
		return apierr.Errorf(apierr.InvalidRequest, "x-amz-decoded-content-length differs from Content-Length. An aws-chunked body needs Signature Version 4 and an x-amz-content-sha256 that starts with STREAMING-.")
	}
	if p.trailer != "" && !mode.Trailing() {
		return apierr.Errorf(apierr.InvalidRequest, "x-amz-trailer needs an x-amz-content-sha256 that ends in -TRAILER")
	}
	switch mode {
	case auth.Literal:
		p.wantSHA = q.grant.SHA256
		// The fused hash costs as much as a lone MD5. SHA-256 plus a share of a full batch costs less.
		batched := q.batchedMD5 != nil && q.h.md5.Busy()
		if p.fused = p.md5 != nil && !batched && md5sha256.Supported(); p.fused {
			p.md5, p.sha = md5sha256.New()
		} else {
			p.sha = sha256.New()
		}
		return nil
	case auth.Unsigned:
		return nil
	case auth.StreamSigned, auth.StreamSignedTrailer, auth.StreamUnsignedTrailer:
		var announced []string
		if p.trailer != "" {
			announced = []string{p.trailer}
		}
		var err error
		p.chunks, err = q.grant.NewReader(q.body, p.length, announced)
		p.r = p.chunks
		return err
	default:
		return apierr.Errorf(apierr.NotImplemented, "this form of x-amz-content-sha256 is not implemented")
	}
}

// bodyLength is the number of payload bytes that will come. A body of unknown length is refused.
func (q *request) bodyLength() (int64, error) {
	if q.grant.Mode.Streaming() {
		v := q.r.Header.Get("X-Amz-Decoded-Content-Length")
		if v == "" {
			return 0, apierr.Errorf(apierr.MissingContentLength, "You must provide the x-amz-decoded-content-length HTTP header.")
		}
		n, err := strconv.ParseUint(v, 10, 63)
		if err != nil {
			return 0, apierr.Errorf(apierr.InvalidArgument, "x-amz-decoded-content-length is not a number.")
		}
		return int64(n), nil
	}
	if q.r.ContentLength < 0 || q.dataLacksLength() {
		return 0, apierr.New(apierr.MissingContentLength)
	}
	return q.r.ContentLength, nil
}

// dataLacksLength reports whether an upload without Content-Length may have meant to send data. By
// RFC 9112 §6.3 its body is empty, and storing that would replace the object and lose the data.
// HTTP/1.0 requires the header, and net/http ignores Transfer-Encoding there.
func (q *request) dataLacksLength() bool {
	r := q.r
	storesData := q.op.body && q.op.method == http.MethodPut && q.op.level == onObject
	if !storesData || r.ContentLength != 0 || r.ProtoMajor != 1 || r.Header["Content-Length"] != nil {
		return false
	}
	return r.ProtoMinor == 0 || r.Header["Expect"] != nil || q.grant.Signed("Expect") || q.grant.Signed("Transfer-Encoding")
}

func (p *payload) readMD5(h http.Header) error {
	if v := h["Content-Md5"]; v != nil {
		b, err := base64.StdEncoding.DecodeString(v[0])
		if err != nil || len(b) != md5.Size {
			return apierr.New(apierr.InvalidDigest).With("Content-MD5", printable(v[0]))
		}
		p.wantMD5 = b
	}
	return nil
}

// close gives buffers back.
func (p *payload) close() {
	if p.chunks != nil {
		p.chunks.Release()
	}
}

// digests are the hashes that must see every byte.
func (p *payload) digests() []hash.Hash {
	d := make([]hash.Hash, 0, 3)
	for _, h := range [...]hash.Hash{p.md5, p.sha, p.sum} {
		if h != nil && !(p.fused && h == p.sha) {
			d = append(d, h)
		}
	}
	return d
}

// uploadDigests computes the checksum that a part's upload was created for, unless the request already brings it.
// CompleteMultipartUpload derives the object's checksum from those of the parts.
func (p *payload) uploadDigests(upload *metadata.Upload) []hash.Hash {
	a := algorithmByID(upload.Algorithm)
	if a == nil || a == p.algorithm {
		return nil
	}
	p.uploadSum, p.uploadAlgorithm = a.create(), a.id
	return []hash.Hash{p.uploadSum}
}

// engineBody is the payload as the engine takes it.
func (p *payload) engineBody() object.Body {
	return object.Body{Reader: p.r, DMA: p.dma, Length: p.length, Digests: p.digests(), Seal: p.seal, Interrupt: p.cut,
		AdmitTimeout: p.admitWait, Pulled: p.admitWait > 0}
}

// verify compares every promise with what came, after the last byte.
func (p *payload) verify() error {
	if p.chunks != nil {
		if err := p.chunks.Finish(); err != nil {
			return err
		}
		if err := p.takeTrailer(); err != nil {
			return err
		}
	}
	if p.sha != nil && subtle.ConstantTimeCompare(p.sha.Sum(nil), p.wantSHA[:]) != 1 {
		return apierr.New(apierr.ContentSHA256Mismatch).
			With("ClientComputedContentSHA256", hex.EncodeToString(p.wantSHA[:])).
			With("S3ComputedContentSHA256", hex.EncodeToString(p.sha.Sum(nil)))
	}
	if p.wantMD5 != nil {
		if got := p.md5.Sum(nil); subtle.ConstantTimeCompare(got, p.wantMD5) != 1 {
			return apierr.Errorf(apierr.BadDigest, "The Content-MD5 you specified did not match what we received.").
				With("ExpectedDigest", base64.StdEncoding.EncodeToString(p.wantMD5)).
				With("CalculatedDigest", base64.StdEncoding.EncodeToString(got))
		}
	}
	if p.sum != nil && !p.defaultSum && subtle.ConstantTimeCompare(p.sum.Sum(nil), p.value) != 1 {
		return apierr.Errorf(apierr.BadDigest, "The %s you specified did not match the calculated checksum.", p.algorithm.name)
	}
	return nil
}

// takeTrailer moves the checksum from the verified trailer to where a header would have put it.
func (p *payload) takeTrailer() error {
	if p.trailer == "" {
		return nil
	}
	v, ok := p.chunks.Trailer(p.trailer)
	if !ok {
		if p.value != nil {
			return nil // it came as a header
		}
		return apierr.Errorf(apierr.MalformedTrailer, "The trailer %s was announced and did not come.", p.trailer)
	}
	value, ok := p.algorithm.parse(v)
	if !ok {
		return apierr.Errorf(apierr.InvalidRequest, "Value for %s trailing header is invalid.", p.trailer)
	}
	if p.value != nil && subtle.ConstantTimeCompare(p.value, value) != 1 {
		return apierr.Errorf(apierr.BadDigest, "The checksum in the header and the one in the trailer differ.")
	}
	p.value = value
	return nil
}

// seal is called by the engine when every byte was read and every digest has caught up.
func (p *payload) seal() (object.Sealed, error) {
	if err := p.verify(); err != nil {
		return object.Sealed{}, err
	}
	s := object.Sealed{ETag: etagOf(p.md5)}
	if p.uploadSum != nil {
		s.Checksums = []metadata.Checksum{{Algorithm: p.uploadAlgorithm, Value: p.uploadSum.Sum(nil)}}
	} else if p.sum != nil {
		s.Checksums = []metadata.Checksum{{Algorithm: p.algorithm.id, Value: p.sum.Sum(nil)}}
	}
	return s, nil
}

// tee is a reader over the payload that feeds the digests itself, for bodies that the edge reads.
func (p *payload) tee() io.Reader {
	r := p.audited.tee(p.r)
	for _, h := range p.digests() {
		r = io.TeeReader(r, h)
	}
	return r
}

// emptyBody verifies the body of a request that needs none, and drops it.
func (q *request) emptyBody() error {
	if q.r.ContentLength == 0 && q.grant.Mode == auth.Literal && q.grant.SHA256 == sha256.Sum256(nil) && q.r.Header["Content-Md5"] == nil ||
		q.r.ContentLength == 0 && q.grant.Mode == auth.Unsigned && q.r.Header["Content-Md5"] == nil {
		return nil
	}
	p, err := q.openBody(MaxEmptyBody, apierr.MaxMessageLengthExceeded, false)
	if err != nil {
		return err
	}
	defer p.close()
	if _, err := io.Copy(io.Discard, p.tee()); err != nil {
		return err
	}
	return p.verify()
}
