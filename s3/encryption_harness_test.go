package s3

import (
	"context"
	"encoding/base64"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/internal/oerr"
)

func base64Text(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// with returns the headers for a customer key of 32 equal letters.
func (c customerHeaders) with(letter string) []string {
	key := strings.Repeat(letter, 32)
	return []string{c.algorithm, "AES256", c.key, base64Text(key), c.md5, md5B64([]byte(key))}
}

func withKMSKey(id string) []string { return []string{sseHeader, "aws:kms", kmsKeyHeader, id} }

// sseMode has the headers with which a client creates, reads and copies from an object.
type sseMode struct{ create, access, source []string }

var (
	withSSES3 = []string{sseHeader, "AES256"}
	withSSEC  = ownKeyHeaders.with("a")
	sseModes  = map[string]sseMode{
		"plain":    {},
		"s3":       {create: withSSES3},
		"kms":      {create: withKMSKey("models")},
		"customer": {withSSEC, withSSEC, sourceKeyHeaders.with("a")},
	}
)

// testGrants lets root name every key, and everyone the key "models".
type testGrants struct{}

func (testGrants) MayUseKey(_ context.Context, who *iam.Identity, name string) error {
	switch {
	case name == "unknowable":
		return oerr.E("test", oerr.Unavailable, nil)
	case name == "models" || (who != nil && who.Root):
		return nil
	}
	return oerr.E("test", oerr.PermissionDenied, nil)
}

func startEncrypting(t *testing.T) *teamServer {
	s := startTeam(t)
	s.serveTLS(func(*Deps) {})
	return s
}

func (s *teamServer) serveTLS(edit func(*Deps)) {
	s.serve(Config{SigV2: true}, edit)
	s.testServer = &testServer{Server: httptest.NewTLSServer(s.Config.Handler)}
	s.t.Cleanup(s.Close)
}

// expectEncryption requires that a response repeats exactly these headers, but never a key.
func (s *teamServer) expectEncryption(a answer, headers []string) {
	s.t.Helper()
	for _, name := range append(ownKeyHeaders.names(), sseHeader, kmsKeyHeader, kmsContextHeader, bucketKeyHeader) {
		want := ""
		if i := slices.Index(headers, name); i >= 0 && name != ownKeyHeaders.key {
			want = headers[i+1]
		}
		if got := a.Header.Get(name); got != want {
			s.t.Errorf("%s %s: %s is %q, want %q", a.Request.Method, a.Request.URL, name, got, want)
		}
	}
}

// expectStored reads the object that the response written has created.
func (s *teamServer) expectStored(written answer, path, content string, mode sseMode) {
	s.t.Helper()
	s.expectEncryption(written, mode.create)
	read := s.expect(s.root, "(200)", "GET "+path, "", mode.access...)
	s.expectEncryption(read, mode.create)
	etag := strings.Trim(read.Header.Get("ETag"), `"`)
	if string(read.body) != content || !strings.Contains(written.Header.Get("ETag")+written.element("ETag"), etag) {
		s.t.Errorf("%s differs from what was written: %d bytes, ETag %s", path, len(read.body), etag)
	}
}

// beginUpload returns the target of a new upload to /bucket/parts.
func (s *teamServer) beginUpload(who *iam.Identity, headers ...string) string {
	s.t.Helper()
	return "/bucket/parts?uploadId=" + s.expect(who, "(200)", "POST /bucket/parts?uploads", "", headers...).element("UploadId")
}

// listOfPart returns the completion for the response to part 1.
func listOfPart(part answer) string {
	fields := "<ETag>" + part.Header.Get("ETag") + part.element("ETag") + "</ETag>"
	if sum := part.Header.Get("X-Amz-Checksum-Crc32"); sum != "" {
		fields += "<ChecksumCRC32>" + sum + "</ChecksumCRC32>"
	}
	return "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber>" + fields + "</Part></CompleteMultipartUpload>"
}

// postForm sends an anonymous form for /bucket/form.
func (s *teamServer) postForm(code, content string, fields ...string) answer {
	s.t.Helper()
	body := formFields{"key": "form"}.with(fields...).encode(content)
	return s.expectOf(code, s.request(s.t, "POST", "/bucket", body, "Content-Type", formType))
}

func encryptionRule(elements string) string {
	return "<ServerSideEncryptionConfiguration><Rule>" + elements + "</Rule></ServerSideEncryptionConfiguration>"
}

func byDefault(algorithm, key string) string {
	return "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>" + algorithm + "</SSEAlgorithm><KMSMasterKeyID>" + key +
		"</KMSMasterKeyID></ApplyServerSideEncryptionByDefault>"
}

func blocking(name string) string {
	return "<BlockedEncryptionTypes><EncryptionType>" + name + "</EncryptionType></BlockedEncryptionTypes>"
}
