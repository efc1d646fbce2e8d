package s3

import (
	"net/http"
	"slices"
	"strings"

	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/rdma"
)

// hoist treats the x-amz-* parameters of a presigned request as the headers they stand for, as AWS does (SDKs move
// headers into the query when they presign). The query is signed as a whole. It returns the query without them.
func hoist(h http.Header, q auth.Query) (auth.Query, error) {
	rest, hoisted := make(auth.Query, 0, len(q)), http.Header{}
	for _, p := range q {
		if !isAmzName(p.Name) || auth.IsAuthParam(p.Name) {
			rest = append(rest, p)
		} else if !slices.Contains(hoisted.Values(p.Name), p.Value) {
			hoisted.Add(p.Name, p.Value)
		}
	}
	dropPlaceholderChecksum(hoisted)
	for name, values := range hoisted {
		if old := h[name]; old != nil && !slices.Equal(old, values) {
			return nil, apierr.Errorf(apierr.InvalidArgument, "%s is given in the query and as a header, with different values.", printable(strings.ToLower(name)))
		}
		h[name] = values
	}
	return rest, nil
}

// dropPlaceholderChecksum removes the CRC32 of an empty body from the parameters of a presigned URL. The AWS SDK for
// JavaScript v3 adds it to every upload URL, before the body is known.
func dropPlaceholderChecksum(params http.Header) {
	if !slices.Equal(params["X-Amz-Checksum-Crc32"], []string{"AAAAAA=="}) {
		return
	}
	params.Del("X-Amz-Checksum-Crc32")
	if strings.EqualFold(params.Get("X-Amz-Sdk-Checksum-Algorithm"), "CRC32") {
		params.Del("X-Amz-Sdk-Checksum-Algorithm")
	}
}

// usedHeaders lists the headers that change what an operation does. A request may neither repeat them, unless they are
// lists, nor put them where the handler does not look.
var usedHeaders = []struct {
	scope scope
	names patterns
}{
	{allRequests, patterns{"x-amz-expected-bucket-owner"}},
	{objectRequests, ownKeyHeaders.names()},
	{copyRequests, sourceKeyHeaders.names()},
	{objectWrites, patterns{sseHeader, kmsKeyHeader, kmsContextHeader, bucketKeyHeader}},
	{bodyRequests, patterns{"content-md5", "x-amz-decoded-content-length", "x-amz-trailer", "x-amz-sdk-checksum-algorithm"}},
	{bodyRequests, checksumHeaders()},
	{only("PutObject", "CopyObject", "CreateMultipartUpload"), patterns{"x-amz-meta-*"}},
	{only("PutObject", "CopyObject", "CompleteMultipartUpload"), patterns{"if-match", "if-none-match"}},
	{only("DeleteObject"), patterns{"if-match"}},
	{repeatableWrites, writeIDHeaders},
	{datedWrites, patterns{"x-amz-objstore-last-modified"}},
	{only("CreateBucket"), patterns{"x-amz-bucket-object-lock-enabled"}},
	{only("PutObject", "CopyObject", "UploadPart", "UploadPartCopy"), patterns{"x-amz-copy-source", "x-amz-objstore-etag"}},
	{copyRequests, patterns{"x-amz-copy-source-if-match", "x-amz-copy-source-if-none-match", "x-amz-copy-source-if-modified-since",
		"x-amz-copy-source-if-unmodified-since", "x-amz-source-expected-bucket-owner"}},
	{objectCreations, patterns{"x-amz-tagging", "x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date", "x-amz-object-lock-legal-hold"}},
	{only("DeleteObject", "DeleteObjects", "PutObjectRetention"), patterns{"x-amz-bypass-governance-retention"}},
	{only("CopyObject"), patterns{"x-amz-metadata-directive", "x-amz-tagging-directive", "x-amz-checksum-algorithm"}},
	{only("UploadPartCopy"), patterns{"x-amz-copy-source-range"}},
	{only("CreateMultipartUpload"), patterns{"x-amz-checksum-algorithm", "x-amz-checksum-type"}},
	{only("CompleteMultipartUpload"), patterns{"x-amz-mp-object-size", "x-amz-checksum-type"}},
	{only("GetObject", "HeadObject"), patterns{"x-amz-checksum-mode"}},
	{only("GetObjectAttributes"), patterns{"x-amz-object-attributes", "x-amz-max-parts", "x-amz-part-number-marker"}},
}

// snowballHeader looks like user metadata, but asks MinIO to store the files of an archive.
const snowballHeader = "X-Amz-Meta-Snowball-Auto-Extract"

var listHeaders = patterns{"x-amz-meta-*", "x-amz-object-attributes", "if-match", "if-none-match"}

func (op *operation) usesHeader(name string) bool {
	for _, row := range usedHeaders {
		if row.scope.includes(op) && row.names.match(name) {
			return true
		}
	}
	return false
}

// checkHeaders refuses the headers that request an unsupported feature. Unknown and irrelevant headers are ignored.
func (q *request) checkHeaders() error {
	for name, values := range q.r.Header {
		if err := q.checkHeader(name, values); err != nil {
			return err
		}
	}
	// A header that is still in the query was not hoisted, so no handler would see it.
	for _, p := range q.query {
		if !q.op.usesHeader(p.Name) {
			if err := q.checkUnusedHeader(p.Name, p.Value); err != nil {
				return err
			}
		} else if q.r.Header.Get(p.Name) != p.Value {
			return apierr.Errorf(apierr.NotImplemented, "%s is not implemented as a query parameter of this request. Send it as a header.", printable(p.Name))
		}
	}
	return nil
}

func (q *request) checkHeader(name string, values []string) error {
	if !q.op.usesHeader(name) || name == snowballHeader {
		for _, value := range values {
			if err := q.checkUnusedHeader(name, value); err != nil {
				return err
			}
		}
		return nil
	}
	// The gate takes every aws-chunked body for data, even an empty one.
	if name == "X-Amz-Meta-Rdma-Token" && rdma.ForeignRequest(q.r.Header) && q.isUnknownRDMAUpload(name) {
		return q.declineUnknownRDMA()
	}
	if len(values) != 1 && !listHeaders.match(name) {
		return apierr.Errorf(apierr.InvalidArgument, "The header %s is given %d times.", strings.ToLower(name), len(values))
	}
	return nil
}

// invalidHeader is the error for a header whose value is not among the expected ones.
func invalidHeader(name, expected string) error {
	name = strings.ToLower(name)
	return apierr.Errorf(apierr.InvalidArgument, "%s must be %s.", name, expected).With("ArgumentName", name)
}

func (q *request) checkUnusedHeader(name, value string) error {
	if q.isUnknownRDMAUpload(name) {
		return q.declineUnknownRDMA()
	}
	if value == "" || checksumOptions.match(name) {
		return nil
	}
	feature := requestedFeature(unsupportedHeaders, &q.op.operation, name, value)
	if feature == "" {
		return nil
	}
	name = printable(strings.ToLower(name)) // the value is not quoted: it may be an encryption key
	return apierr.Errorf(apierr.NotImplemented, "The header %s is not implemented: %s does not support %s.", name, q.op.name, feature).With("Header", name)
}

// isUnknownRDMAUpload reports whether an upload without a body has a header of an RDMA protocol that the gate does not
// know. Ignoring that header would store an empty object. x-amz-rdma-agent only names the client's library.
func (q *request) isUnknownRDMAUpload(header string) bool {
	if q.op.name != "PutObject" && q.op.name != "UploadPart" || q.servesRDMA() {
		return false
	}
	if length, err := q.bodyLength(); err == nil && length > 0 {
		return false
	}
	header = strings.ToLower(header)
	return header != "x-amz-rdma-agent" && (strings.Contains(header, "rdma") || strings.Contains(header, "cuobj"))
}
