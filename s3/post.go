package s3

import (
	"cmp"
	"io"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"

	"objstore/internal/edge/forwarded"
	"objstore/metadata"
	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/internal/form"
	"objstore/s3/rdma"
)

// postObject answers a POST upload that was signed like an ordinary request. That signature does not cover the form.
func postObject(*request) error {
	return apierr.Errorf(apierr.InvalidRequest, "A POST upload has its credentials in the form. Remove the Authorization header or the signed query, or use PutObject.")
}

// serveForm serves a POST upload. Its credentials are in the form, so it authenticates the request itself.
// A form with If-Match or If-None-Match gets 501. One that is signed in an Authorization header or
// in the query, or that has an RDMA token, gets 400.
func (q *request) serveForm() error {
	if !auth.Anonymous(q.r.Header, q.query) {
		path, _ := wirePath(q.r)
		if err := q.authenticate(path); err != nil {
			return err
		}
		return postObject(q)
	}
	if err := q.checkFormRequest(); err != nil {
		return err
	}
	var upload formUpload
	q.body = q.newBodyReader()
	err := q.readUnverified(q.body, "The fields of the form", func(body io.Reader) (err error) {
		upload.form, err = form.Open(body, q.r.ContentLength, q.r.Header.Get("Content-Type"))
		return err
	})
	if err != nil {
		return err
	}
	if upload.minSize, upload.maxSize, err = q.authenticateForm(upload.form.Fields); err != nil {
		return err
	}
	if err := q.takeSlot(); err != nil {
		return err
	}
	if err := q.adoptForm(upload.form.Fields); err != nil {
		return err
	}
	if err := q.authorizeRequest(); err != nil {
		return err
	}
	if err := q.checkHeadersAsPut(); err != nil {
		return err
	}
	version, err := upload.store(q)
	if err != nil {
		return err
	}
	return q.answerForm(upload.form.Fields, &version)
}

// checkFormRequest checks what can be checked before the form is read.
func (q *request) checkFormRequest() error {
	if err := cmp.Or(q.checkNames(), q.h.routes.checkParams(q.op, q.query)); err != nil {
		return err
	}
	if rdma.Requested(q.r.Header) {
		return noFormRDMA()
	}
	if q.r.ContentLength < 0 {
		return apierr.New(apierr.MissingContentLength)
	}
	return nil
}

func noFormRDMA() error {
	return apierr.Errorf(apierr.InvalidRequest, "A POST upload cannot use RDMA. Use PutObject.")
}

// authenticateForm verifies the form's signature and policy, sets q.grant, and returns the allowed sizes of the file.
func (q *request) authenticateForm(fields map[string]string) (minSize, maxSize int64, err error) {
	if fields["key"] == "" {
		return 0, 0, apierr.Errorf(apierr.InvalidArgument, "Bucket POST must contain a field named 'key'. If it is specified, please check the order of the fields.").With("ArgumentName", "key")
	}
	if err := checkKey(fields["key"]); err != nil {
		return 0, 0, err
	}
	q.key = fields["key"]
	if bucket, ok := fields["bucket"]; ok && bucket != q.bucket {
		return 0, 0, apierr.Errorf(apierr.AccessDenied, "The form's bucket field differs from the bucket in the URL.")
	}
	fields["bucket"] = q.bucket
	if auth.AnonymousForm(fields) {
		q.grant = &auth.Grant{Mode: auth.Unsigned}
		return 0, MaxPutSize, nil
	}
	if q.grant, err = q.h.auth.VerifyForm(q.ctx(), fields); err != nil {
		return 0, 0, err
	}
	policy, err := form.ParsePolicy(fields["policy"])
	if err != nil {
		return 0, 0, err
	}
	return policy.MinSize, min(policy.MaxSize, MaxPutSize), policy.Check(fields, q.h.now())
}

// adoptForm replaces the request's headers and query with what the fields stand for.
func (q *request) adoptForm(fields map[string]string) error {
	header, err := formHeaders(fields)
	if err != nil {
		return err
	}
	if rdma.Requested(header) {
		return noFormRDMA()
	}
	if hasWriteID(header) || hasWriteID(q.r.Header) {
		return apierr.Errorf(apierr.NotImplemented, "A POST upload cannot have a write ID. Use PutObject.")
	}
	for _, name := range [...]string{"Referer", "User-Agent"} { // condition keys; they are never stored
		if values := q.r.Header[name]; values != nil {
			header[name] = values
		}
	}
	if date := fields["x-amz-date"]; date != "" { // for s3:signatureAge
		header.Set("X-Amz-Date", date)
	}
	q.r = q.r.WithContext(q.ctx()) // a copy, because net/http still reads the original
	q.r.Header, q.query = header, nil
	return nil
}

// checkHeadersAsPut refuses the headers that PutObject would refuse.
func (q *request) checkHeadersAsPut() error {
	post := q.op
	defer func() { q.op = post }()
	q.op = q.h.routes.match(onObject, http.MethodPut, nil, nil)
	return q.checkHeaders()
}

// formHeaders returns the headers of the PUT that a form stands for.
func formHeaders(fields map[string]string) (http.Header, error) {
	header := http.Header{}
	for field, value := range fields {
		name := field
		switch {
		case patterns{"if-*", "x-minio-fanout-list", "x-minio-meta-*", "x-amz-copy-source*", "x-amz-trailer", "x-amz-decoded-content-length", "x-amz-content-sha256"}.match(field):
			return nil, apierr.Errorf(apierr.NotImplemented, "The field %s is not implemented for POST uploads.", printable(field))
		case auth.IsFormCredential(field), value == "" && !strings.HasPrefix(field, "x-amz-meta-"): // browsers send empty inputs too
			continue
		case field == "acl":
			name = "x-amz-acl"
		case field == "x-amz-checksum-algorithm":
			name = "x-amz-sdk-checksum-algorithm"
		case field == "tagging":
			var err error
			if value, err = taggingHeader(value); err != nil {
				return nil, err
			}
			name = "x-amz-tagging"
		case !isAmzName(field) && !patterns(systemHeaders[:]).match(field) && field != "content-md5":
			continue
		}
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, apierr.Errorf(apierr.InvalidArgument, "The field %q has a character that a header cannot hold, such as a line break.", printable(field))
		}
		if header.Values(name) != nil {
			return nil, apierr.Errorf(apierr.InvalidArgument, "The form has two fields for %s.", name)
		}
		header.Set(name, strings.Trim(value, " \t"))
	}
	return header, nil
}

// taggingHeader converts the XML of the tagging field to the format of x-amz-tagging.
func taggingHeader(document string) (string, error) {
	in := taggingXML{limit: metadata.MaxObjectTags}
	if err := decodeXML(strings.NewReader(document), &in); err != nil {
		return "", err
	}
	tags, err := in.tags(metadata.MaxObjectTags)
	values := url.Values{}
	for _, tag := range tags {
		values.Set(tag.Name, tag.Value)
	}
	return values.Encode(), err
}

// answerForm sends the response that the form asks for.
func (q *request) answerForm(fields map[string]string, version *metadata.Version) error {
	etag := `"` + version.ETag + `"`
	q.w.set("ETag", etag)
	setChecksums(q.w, version.Checksums, 0)
	q.setWritten(version)
	// As in S3, a redirect or a status that is not valid is ignored.
	if to, err := url.Parse(cmp.Or(fields["success_action_redirect"], fields["redirect"])); err == nil && (to.Scheme == "http" || to.Scheme == "https") && to.Host != "" {
		if to.RawQuery != "" {
			to.RawQuery += "&"
		}
		to.RawQuery += "bucket=" + escape(q.bucket) + "&key=" + escape(q.key) + "&etag=" + escape(etag)
		q.w.set("Location", to.String())
		return q.sendEmpty(http.StatusSeeOther)
	}
	location := q.formLocation()
	q.w.set("Location", location)
	switch fields["success_action_status"] {
	case "200":
		return q.sendEmpty(http.StatusOK)
	case "201":
		x := newXML()
		x.open("PostResponse")
		x.elem("Location", location)
		x.elem("Bucket", q.bucket)
		x.elem("Key", q.key)
		x.etag(version.ETag)
		x.close("PostResponse")
		return q.sendXML(http.StatusCreated, x)
	}
	return q.sendEmpty(http.StatusNoContent)
}

func escape(s string) string { return string(auth.AppendEscaped(nil, s, false)) }

// formLocation returns the object's URL, in the style of the request.
func (q *request) formLocation() string {
	location := forwarded.Of(q.r).Scheme() + "://" + q.r.Host + "/"
	if virtualBucket(q.r.Host, q.h.cfg.Domain) == "" {
		location += q.bucket + "/"
	}
	return location + string(auth.AppendEscaped(nil, q.key, true))
}
