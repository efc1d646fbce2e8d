package limits

import (
	"crypto/md5"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"objstore/internal/edge/sigv4"
)

// s3Cases has the largest request or answer of each operation.
func s3Cases() map[string]s3Case {
	cases := s3BucketCases()
	maps.Copy(cases, s3ObjectCases())
	maps.Copy(cases, s3AbsentCases())
	maps.Copy(cases, s3NotificationCases())
	maps.Copy(cases, s3ReplicationCases())
	// For these, the plain request already gets the largest answer.
	for status, names := range map[int]string{
		http.StatusOK: `GetBucketLocation GetBucketVersioning GetBucketAcl GetBucketCors GetBucketOwnershipControls
			GetBucketLifecycleConfiguration GetBucketPolicy GetBucketPolicyStatus GetBucketTagging
			GetObjectLockConfiguration GetPublicAccessBlock HeadBucket GetObjectAcl GetObjectTagging
			GetObjectLegalHold GetObjectRetention GetObject HeadObject`,
		http.StatusNoContent: `DeleteBucketCors DeleteBucketLifecycle DeleteBucketPolicy DeleteBucketTagging
			DeletePublicAccessBlock DeleteObjectTagging DeleteObject`,
		http.StatusConflict: "DeleteBucket",
		http.StatusNotFound: "AbortMultipartUpload",
	} {
		for name := range strings.FieldsSeq(names) {
			cases[name] = s3Case{status: status}
		}
	}
	return cases
}

// withXML sends a document that is padded to size bytes.
func withXML(document string, size int) func(*testing.T, *node, *request) {
	return func(_ *testing.T, _ *node, r *request) { r.body = padded(document, size) }
}

func withSTSForm(form string) func(*testing.T, *node, *request) {
	return func(_ *testing.T, _ *node, r *request) {
		r.service, r.body = "sts", []byte("Version=2011-06-15&"+form)
		r.header["Content-Type"] = "application/x-www-form-urlencoded"
	}
}

func listing(query string) func(*testing.T, *node, *request) {
	return func(t *testing.T, n *node, r *request) { r.path, r.query = n.fullBucket(t), query }
}

const (
	configBytes = 64 << 10
	foreignACL  = "<AccessControlPolicy><AccessControlList><Grant><Grantee><ID>other</ID></Grantee>" +
		"<Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>"
)

func s3BucketCases() map[string]s3Case {
	session := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:*","Resource":[` +
		repeat(80, `"arn:aws:s3:::bkt%d/*",`) + `"*"]}]}`
	return map[string]s3Case{
		"AssumeRoleWithWebIdentity": {enlarge: withWebIdentity},

		"AssumeRole":        {enlarge: withSTSForm("Action=AssumeRole&Policy=" + url.QueryEscape(session+strings.Repeat(" ", 16<<10)))},
		"GetCallerIdentity": {enlarge: withSTSForm("Action=GetCallerIdentity")},
		"MinIOUsage": {callers: 48, enlarge: func(t *testing.T, n *node, r *request) { // what mc stat asks for
			r.path, r.header["User-Agent"] = "/minio/admin/v3/datausageinfo", "madmin-go"
			n.configuredBucket(t, "configured")
			n.fill(t, 990, func(i int) request { return request{method: http.MethodPut, path: fmt.Sprintf("/u%062d", i)} })
		}},
		"ListObjectsWithMetadata":  {enlarge: listing("list-type=2&metadata=true")},
		"ListVersionsWithMetadata": {enlarge: listing("versions&metadata=true")},
		"ListBuckets": {enlarge: func(t *testing.T, n *node, _ *request) {
			n.fill(t, 9000, func(i int) request { return request{method: http.MethodPut, path: fmt.Sprintf("/b%062d", i)} })
		}},
		"ListObjects":        {enlarge: listing("")},
		"ListObjectsV2":      {enlarge: listing("list-type=2&fetch-owner=true")},
		"ListObjectVersions": {enlarge: listing("versions"), inCI: true},
		"ListMultipartUploads": {enlarge: func(t *testing.T, n *node, r *request) {
			r.path = n.emptyBucket(t, "uploads")
			n.fill(t, pageItems, func(i int) request {
				return request{method: http.MethodPost, path: r.path + "/" + longKey(i), query: "uploads", header: largestMetadata()}
			})
		}},
		"CreateBucket":                    {enlarge: withXML("<CreateBucketConfiguration/>", configBytes), status: http.StatusConflict},
		"PutBucketAcl":                    {enlarge: withXML(foreignACL, configBytes), status: http.StatusBadRequest},
		"PutBucketCors":                   {enlarge: withXML(corsXML(), configBytes)},
		"PutBucketLifecycleConfiguration": {enlarge: withXML(lifecycleXML(), 2<<20)},
		"PutBucketTagging":                {enlarge: withXML(taggingXML(50), 256<<10), status: http.StatusNoContent},
		"PutPublicAccessBlock":            {enlarge: withXML(blockXML, configBytes)},
		"PutBucketOwnershipControls": {enlarge: withXML(
			"<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>", configBytes)},
		"DeleteBucketEncryption": {status: http.StatusNoContent},
		"GetBucketEncryption":    {status: http.StatusNotFound},
		"PutBucketEncryption": {enlarge: func(t *testing.T, n *node, r *request) {
			r.path = n.emptyBucket(t, "encrypted")
			r.body = padded("<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256"+
				"</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>", configBytes)
		}},
		"PutBucketVersioning": {enlarge: withXML(
			"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>", configBytes)},
		"PutObjectLockConfiguration": {enlarge: withXML(
			"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>", configBytes)},
		"PutBucketPolicy": {status: http.StatusNoContent, enlarge: func(_ *testing.T, _ *node, r *request) {
			r.body = []byte(bucketPolicyJSON(r.path))
		}},
		"DeleteObjects": {enlarge: func(t *testing.T, n *node, r *request) {
			r.path, r.body = n.emptyBucket(t, "empty"), padded(deleteXML(), 2<<20)
		}},
		"BatchGetObjects": {enlarge: func(t *testing.T, n *node, r *request) {
			r.path, r.body = n.fullBucket(t), []byte(batchJSON(`\u0022`))
		}},
		"PostObject": {status: http.StatusNoContent, enlarge: func(_ *testing.T, _ *node, r *request) {
			const field = "--b\r\nContent-Disposition: form-data; name=%s\r\n\r\n%s\r\n"
			r.anonymous, r.header["Content-Type"] = true, "multipart/form-data; boundary=b"
			r.body = []byte(repeat(900, fmt.Sprintf(field, "x-ignore-%d", "v")) + fmt.Sprintf(field, "key", "form") +
				fmt.Sprintf(field, "file", strings.Repeat("f", 310<<10)) + "--b--\r\n")
		}},
	}
}

func deleteXML() string {
	return "<Delete>" + repeat(pageItems, "<Object><Key>%04d"+longKey(0)[4:]+"</Key></Object>") + "</Delete>"
}

// batchJSON returns a full batch of the longest keys, which are filled with one character.
func batchJSON(character string) string {
	return `{"entries":[` + repeat(1023, `{"key":"%04d`+strings.Repeat(character, 1020)+`"},`) + `{"key":"k"}]}`
}

func s3ObjectCases() map[string]s3Case {
	return map[string]s3Case{
		"Preflight": {enlarge: func(_ *testing.T, _ *node, r *request) {
			r.anonymous = true
			r.header["Origin"] = "https://100.example"
			r.header["Access-Control-Request-Method"] = "GET"
		}},
		"GetObjectAttributes": {enlarge: func(_ *testing.T, _ *node, r *request) {
			r.header["X-Amz-Object-Attributes"] = "ETag,Checksum,ObjectParts,StorageClass,ObjectSize"
		}},
		"PutObjectAcl":       {enlarge: withXML(foreignACL, configBytes), status: http.StatusBadRequest},
		"PutObjectLegalHold": {enlarge: withXML(legalHoldXML, configBytes)},
		"PutObjectRetention": {enlarge: withXML(retentionXML, configBytes)},
		"PutObjectTagging":   {enlarge: withXML(taggingXML(10), 256<<10)},
		"PutObject": {enlarge: func(t *testing.T, n *node, r *request) { // a longer body uses the same buffers
			r.path = n.emptyBucket(t, "written") + "/" + longKey(0)
			r.header = largestMetadata()
			r.body = make([]byte, 5<<20)
		}},
		"CopyObject": {callers: 96, enlarge: func(t *testing.T, n *node, r *request) {
			r.header["X-Amz-Copy-Source"] = sigv4.Escape(r.path)
			r.path = n.emptyBucket(t, "written") + "/" + longKey(0)
		}},
		"CreateMultipartUpload": {enlarge: func(_ *testing.T, _ *node, r *request) { r.header = largestMetadata() }},
		"UploadPart": {enlarge: func(t *testing.T, n *node, r *request) {
			r.query, r.body = n.openUpload(t, r.path, 0)+"&partNumber=1", make([]byte, 5<<20)
		}},
		"UploadPartCopy": {callers: 96, enlarge: func(t *testing.T, n *node, r *request) {
			r.query, r.header["X-Amz-Copy-Source"] = n.openUpload(t, r.path, 0)+"&partNumber=1", sigv4.Escape(r.path)
		}},
		"ListParts": {enlarge: func(t *testing.T, n *node, r *request) { r.query = n.openUpload(t, r.path, maxParts) }},
		// Parts of the smallest allowed size would take 50 GiB. Empty ones are refused at the last step.
		"CompleteMultipartUpload": {status: http.StatusBadRequest, enlarge: func(t *testing.T, n *node, r *request) {
			part := fmt.Sprintf("<Part><PartNumber>%%d</PartNumber><ETag>%x</ETag></Part>", md5.Sum(nil))
			r.query = n.openUpload(t, r.path, maxParts)
			r.body = padded("<CompleteMultipartUpload>"+repeat(maxParts, part)+"</CompleteMultipartUpload>", 4<<20)
		}},
	}
}
