package copier

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// A proxy answers in place of a store that is down: with 404 if it has lost its route, or with status 200
// and a web page or nothing. minio-go turns the first into NoSuchBucket or NoSuchKey, and the second decodes
// as an empty listing or setting. A copy could then be removed because its original seems to be gone.
//
// Invariant: a web page is no document. Once a store has sent a request ID, a 404 without one counts only
// with an S3 error. Once it has sent one with a success, a success without one needs an ETag or a document.

// checkOrigin fails for an answer that is not the store's, and then closes its body.
func (t *transport) checkOrigin(resp *http.Response) error {
	success := resp.StatusCode/100 == 2
	switch {
	case resp.Header.Get("X-Amz-Request-Id") != "":
		t.sawRequestID.Store(true)
		t.successHasID.CompareAndSwap(false, success)
	case resp.StatusCode == http.StatusNotFound && t.sawRequestID.Load():
		doc, err := readDocument(resp.Body)
		if err != nil || errorIn(doc) == nil {
			return t.foreign("a 404 without a request ID")
		}
		resp.Body = io.NopCloser(bytes.NewReader(doc))
	case success && t.successHasID.Load() && resp.Header.Get("ETag") == "":
		doc, err := readDocument(resp.Body)
		if err != nil || !bytes.ContainsAny(doc, "<{") || strings.HasPrefix(http.DetectContentType(doc), "text/html") {
			return t.foreign("a web page or an empty success without a request ID")
		}
		resp.Body = io.NopCloser(bytes.NewReader(doc))
	}
	return nil
}

// checkDocument fails if the body of a successful response is a web page or an error.
func (t *transport) checkDocument(doc []byte) error {
	if strings.HasPrefix(http.DetectContentType(doc), "text/html") {
		return t.foreign("a web page")
	}
	return errorIn(doc)
}

// foreign returns the error for an answer that is not the store's. It is an outage if the store has
// answered before.
func (t *transport) foreign(answer string) error {
	if t.sawRequestID.Load() {
		return fmt.Errorf("the answer is %s, and not that of an S3 store; check any proxy in front of it", answer)
	}
	return Permanentf("the answer is %s, and not that of an S3 store; check the address", answer)
}

// errorIn returns the S3 error that a document is, or nil. A store that fails after it has sent status
// 200, as CompleteMultipartUpload may, has no other way to say so. The error is Transient.
func errorIn(doc []byte) error {
	var refusal minio.ErrorResponse
	if xml.Unmarshal(doc, &refusal) != nil || refusal.Code == "" {
		return nil
	}
	return refusal
}
