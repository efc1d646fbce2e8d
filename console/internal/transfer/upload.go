package transfer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/xml"
	"io"
	"net/http"
	"net/url"

	"objstore/console/internal/ui"
)

// Limits of the list that completes a multipart upload.
const (
	maxParts    = 10_000
	maxPartList = 1 << 20 // bytes
)

// uploadRequest returns a request for the key that the parameters "prefix" and "name" form.
func uploadRequest(c *ui.Call, method string) (*ui.S3Request, error) {
	if c.Query("bucket") == "" || c.Query("name") == "" {
		return nil, ui.Invalid("An upload needs a bucket and a name.")
	}
	return &ui.S3Request{Method: method, Bucket: c.Query("bucket"), Key: c.Query("prefix") + c.Query("name"), Query: url.Values{}, Header: http.Header{}}, nil
}

// multipartRequest is uploadRequest for the multipart upload that the parameter "upload" names.
func multipartRequest(c *ui.Call, method string) (*ui.S3Request, error) {
	req, err := uploadRequest(c, method)
	if err != nil {
		return nil, err
	}
	if c.Query("upload") == "" {
		return nil, ui.Invalid("The request names no multipart upload.")
	}
	req.Query.Set("uploadId", c.Query("upload"))
	return req, nil
}

// findObject returns the ETag of the object that has an upload's name, or "*" if reading it needs a customer key.
func findObject(c *ui.Call, req *ui.S3Request) (etag string, err error) {
	header, err := c.S3(&ui.S3Request{Method: http.MethodHead, Bucket: req.Bucket, Key: req.Key}, nil)
	if ui.NeedsCustomerKey(header) {
		return "*", nil
	}
	return header.Get("ETag"), err
}

// refuseTaken tells the page which object has the name. If the user chooses to replace that object,
// the page sends its ETag in the parameter "replace". An upload replaces no other.
func refuseTaken(c *ui.Call, etag string) error {
	c.W.Header().Set("X-Console-Replace", etag)
	if c.Query("replace") != "" {
		return &ui.Error{Status: http.StatusPreconditionFailed, Message: "Someone has written a newer object with this name, so nothing was changed."}
	}
	return &ui.Error{Status: http.StatusPreconditionFailed, Message: "An object with this name exists."}
}

func setContentType(c *ui.Call, req *ui.S3Request) {
	if contentType := c.Query("type"); contentType != "" {
		req.Header.Set("Content-Type", contentType)
	}
}

func reply(c *ui.Call, text string, err error) error {
	if err == nil {
		c.Send(http.StatusOK, "text/plain; charset=utf-8", []byte(text))
	}
	return err
}

// beginUpload refuses a taken name before any data is sent. If "multipart" is set, it starts an upload and returns its ID.
func beginUpload(c *ui.Call) error {
	req, err := uploadRequest(c, http.MethodPost)
	if err != nil {
		return err
	}
	// After an error, the condition in commit decides.
	if etag, err := findObject(c, req); err == nil && etag != c.Query("replace") {
		return refuseTaken(c, etag)
	}
	var created struct {
		UploadID string `xml:"UploadId"`
	}
	if c.Query("multipart") == "true" {
		req.Query.Set("uploads", "")
		setContentType(c, req)
		_, err = c.S3(req, &created)
	}
	return reply(c, created.UploadID, err)
}

// commit sends the request that creates the object. It replaces only the object that the user has chosen to replace.
func commit(c *ui.Call, req *ui.S3Request) error {
	req.Header.Set("If-None-Match", "*")
	if chosen := c.Query("replace"); chosen != "" {
		if _, err := findObject(c, req); err == nil || ui.StatusOf(err) != http.StatusNotFound { // it may have been deleted since
			req.Header.Del("If-None-Match")
			req.Header.Set("If-Match", chosen)
		}
	}
	_, err := c.S3(req, nil)
	if err != nil && ui.StatusOf(err) == http.StatusPreconditionFailed {
		etag, _ := findObject(c, req) // a viewer who may not read it can only replace whatever has the name
		return cmp.Or(c.Outage, refuseTaken(c, cmp.Or(etag, "*")))
	}
	return reply(c, "", err)
}

func setBody(c *ui.Call, req *ui.S3Request) error {
	if c.R.ContentLength < 0 {
		return &ui.Error{Status: http.StatusLengthRequired, Message: "The upload has no Content-Length. A proxy must pass that header on."}
	}
	req.Body, req.Length = c.R.Body, c.R.ContentLength
	return nil
}

func putObject(c *ui.Call) error {
	req, err := uploadRequest(c, http.MethodPut)
	if err != nil {
		return err
	}
	if err := setBody(c, req); err != nil {
		return err
	}
	setContentType(c, req)
	return commit(c, req)
}

// putPart returns the part's ETag.
func putPart(c *ui.Call) error {
	req, err := multipartRequest(c, http.MethodPut)
	if err != nil {
		return err
	}
	if err := setBody(c, req); err != nil {
		return err
	}
	req.Query.Set("partNumber", c.Query("part"))
	header, err := c.S3(req, nil)
	return reply(c, header.Get("ETag"), err)
}

// completeUpload takes the ETags of all parts as a JSON array.
func completeUpload(c *ui.Call) error {
	req, err := multipartRequest(c, http.MethodPost)
	if err != nil {
		return err
	}
	etags, err := c.ReadBody(maxPartList)
	if err != nil {
		return err
	}
	list := c.NewBuffer()
	if err := writePartList(list, etags); err != nil {
		return err
	}
	req.Body, req.Length = bytes.NewReader(list.Bytes()), int64(len(list.Bytes()))
	return commit(c, req)
}

// writePartList turns a JSON array of ETags into the body of CompleteMultipartUpload.
func writePartList(w io.Writer, etags []byte) error {
	type part struct {
		PartNumber int
		ETag       string
	}
	var list struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []part
	}
	malformed := ui.Invalid("The list of parts must be a JSON array of ETags.")
	d := json.NewDecoder(bytes.NewReader(etags))
	if start, err := d.Token(); err != nil || start != json.Delim('[') {
		return malformed
	}
	for d.More() {
		next := part{PartNumber: len(list.Part) + 1}
		if next.PartNumber > maxParts {
			return ui.Invalid("An upload has at most %d parts.", maxParts)
		}
		if d.Decode(&next.ETag) != nil {
			return malformed
		}
		list.Part = append(list.Part, next)
	}
	if _, err := d.Token(); err != nil { // a list that was cut short would complete a shorter object
		return malformed
	}
	return xml.NewEncoder(w).Encode(list)
}

func abortUpload(c *ui.Call) error {
	req, err := multipartRequest(c, http.MethodDelete)
	if err == nil {
		_, err = c.S3(req, nil)
	}
	return reply(c, "", err)
}
