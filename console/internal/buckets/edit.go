package buckets

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"net/http"

	"objstore/console/internal/ui"
)

// fingerprint identifies what an editor started from. S3 has no conditional PUT for a bucket's
// settings, so saving reads the setting again and compares. That finds every change made while the
// page was open, but not one between that read and the write. The result is also an S3 checksum.
func fingerprint(document []byte) string {
	sum := sha256.Sum256(document)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// putSetting returns the request that stores one of a bucket's settings.
func putSetting(bucket, name string, document []byte) *ui.S3Request {
	request := subresource(http.MethodPut, bucket, name)
	request.Header = http.Header{"X-Amz-Checksum-Sha256": {fingerprint(document)}}
	request.Body, request.Length = bytes.NewReader(document), int64(len(document))
	return request
}

func conflict(message string) error { return &ui.Error{Status: http.StatusConflict, Message: message} }

// notSaved adds the outcome to the error of a write, which may be nil.
func notSaved(err error) error {
	if err == nil {
		return nil
	}
	outcome := "Nothing was changed: "
	if status := ui.StatusOf(err); status >= http.StatusInternalServerError && status != http.StatusNotImplemented {
		outcome = "The change is not confirmed, but may still take effect: "
	}
	return &ui.Error{Status: ui.StatusOf(err), Message: outcome + ui.VisibleLines(err.Error())}
}
