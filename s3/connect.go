package s3

import (
	"crypto/sha256"
	"crypto/subtle"
	"io"
	"net/http"

	"objstore/iam/policy"
	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/rdma"
)

// connectRDMA answers a request for a connection over which tokens may then ask for bodies (docs/rdma-protocol.md#rc-connections). The
// signature covers the body, so that nobody on the way can lead the connection elsewhere.
func (q *request) connectRDMA(path, raw string) error {
	body, err := q.admitRDMASetup(rdma.OpConnect, path, raw)
	if err != nil {
		return err
	}
	answer, v := q.h.rdma.ConnectWithin(q.ctx(), q.r.Header, string(body), q.r.RemoteAddr, q.rdmaHolder(), q.rdmaNetworks())
	switch v.Outcome {
	case rdma.Malformed:
		return apierr.Errorf(apierr.InvalidRequest, "The body of a request for a connection: %s.", v.Err)
	case rdma.Denied:
		return rdmaDenied(v)
	case rdma.Declined:
		q.rdma.declined, q.rdma.reason = true, v.Reason
		return rdmaDeclined("No connection was made", v.Reason, v.Err)
	}
	for name, value := range answer.Path.Headers() {
		setRDMAHeader(q.w.Header(), name, value)
	}
	q.send(http.StatusOK, "text/plain", []byte(answer.String()))
	return nil
}

// admitRDMASetup authorizes a request for a connection or a port probe, and returns its body.
func (q *request) admitRDMASetup(op, path, raw string) ([]byte, error) {
	q.op = &route{operation: operation{name: op, action: policy.ActionUseRDMA}}
	if q.r.Method != http.MethodPost {
		return nil, apierr.New(apierr.MethodNotAllowed).With("Method", printable(q.r.Method))
	}
	var err error
	if q.query, err = auth.ParseQuery(raw); err != nil {
		return nil, err
	}
	if err := q.authenticate(path); err != nil {
		return nil, err
	}
	if q.grant.SigV2 {
		return nil, apierr.Errorf(apierr.InvalidRequest, "RDMA requires Signature Version 4 (AWS4-HMAC-SHA256).")
	}
	if err := q.authorizeService(policy.ActionUseRDMA); err != nil {
		return nil, err
	}
	return q.connectBody()
}

// connectBody reads the body, whose hash has to be among what was signed.
func (q *request) connectBody() ([]byte, error) {
	if q.grant.Presigned || q.grant.Mode != auth.Literal {
		return nil, apierr.Errorf(apierr.InvalidRequest, "A request for a connection or a probe is signed in its headers, and x-amz-content-sha256 is the hash of its body.")
	}
	q.body = &bodyReader{body: q.r.Body, w: q.w, idle: q.h.cfg.IdleTimeout}
	body, err := io.ReadAll(io.LimitReader(q.body, rdma.MaxConnectBody+1))
	if err != nil {
		return nil, err
	}
	if len(body) > rdma.MaxConnectBody {
		return nil, apierr.Errorf(apierr.InvalidRequest, "The body of a request for a connection or a probe has at most %d bytes.", rdma.MaxConnectBody)
	}
	if sum := sha256.Sum256(body); subtle.ConstantTimeCompare(sum[:], q.grant.SHA256[:]) != 1 {
		return nil, apierr.New(apierr.ContentSHA256Mismatch)
	}
	return body, nil
}
