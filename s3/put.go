package s3

import (
	"net/http"
	"strings"

	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

func putObject(q *request) error {
	headers, err := storedHeaders(q.r.Header)
	if err != nil {
		return err
	}
	pre, err := precondition(q.r.Header)
	if err != nil {
		return err
	}
	writeID, err := q.writeID()
	if err != nil {
		return err
	}
	tags, lock, err := q.newObjectAttributes()
	if err != nil {
		return err
	}
	p, err := q.openBody(MaxPutSize, apierr.EntityTooLarge, true)
	if err != nil {
		return err
	}
	defer p.close()
	if lock != (metadata.Lock{}) && !q.verifiesBody(p) {
		return apierr.Errorf(apierr.InvalidRequest, "Content-MD5, an x-amz-checksum- header or a signed payload is required for Put Object requests with Object Lock parameters")
	}
	if v := q.r.Header.Get("Content-Range"); v != "" && !strings.EqualFold(v, span{0, p.length}.contentRange(p.length)) {
		return apierr.Errorf(apierr.NotImplemented, "Content-Range must cover the whole object. Use a multipart upload to send it in pieces.").With("Header", "content-range")
	}
	asked, resolved, err := q.newEncryption()
	if err != nil {
		return err
	}
	q.skipMD5(p, resolved.Mode)
	if !q.servesRDMA() { // an SDK that reads it back over RDMA would compare it with the empty HTTP body
		p.addDefaultChecksum(p.length)
	}
	body := p.engineBody()
	if p.length <= metadata.MaxInline { // the engine reads such a body before it finds the bucket
		body.Seal = func() (object.Sealed, error) {
			if err := q.authorizeAgain(); err != nil {
				return object.Sealed{}, err
			}
			return p.seal()
		}
	}
	res, err := q.h.deps.Engine.Put(q.writeCtx(), &object.PutRequest{Bucket: q.bucket, Key: q.key, Body: body, Headers: headers, Precondition: pre,
		Tags: tags, Lock: lock, Encryption: asked, StatedTime: q.access.statedTime, WriteID: writeID})
	q.reportWriteID(res.Repeated)
	if err != nil {
		return err
	}
	if q.servesRDMA() {
		if err := q.sentRDMA(http.StatusOK, p.length); err != nil {
			return err
		}
	}
	q.w.set("ETag", `"`+res.Version.ETag+`"`)
	setChecksums(q.w, res.Version.Checksums, 0)
	q.setWritten(&res.Version)
	return q.sendEmpty(http.StatusOK)
}

// verifiesBody reports whether damage to the body in transit would be detected. The signature of an
// RDMA request covers only its empty HTTP body.
func (q *request) verifiesBody(p *payload) bool {
	mode := q.grant.Mode
	signed := mode == auth.Literal || mode == auth.StreamSigned || mode == auth.StreamSignedTrailer
	return p.wantMD5 != nil || p.algorithm != nil || signed && !q.servesRDMA()
}

// setWritten adds the version ID, time, expiration and encryption of a version that the request created.
func (q *request) setWritten(v *metadata.Version) {
	q.setVersionID(v)
	q.setStoredTime(v.ModTime)
	q.setExpiration(v)
	q.setEncryption(&v.Encryption)
}
