package s3

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/minio/minio-go/v7"
	miniocreds "github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/s3/internal/form"
	"objstore/s3/rdma"
)

const (
	formBoundary = "----FormBoundary7MA4YWxkTrZu0gW"
	formType     = "multipart/form-data; boundary=" + formBoundary
	// streamedSize is the size of a file that is too large to be buffered.
	streamedSize = maxBufferedFile + 2*form.MaxTrailer
)

// formFields are the fields of a form.
type formFields map[string]string

func (f formFields) with(pairs ...string) formFields {
	changed := maps.Clone(f)
	for pair := range slices.Chunk(pairs, 2) {
		changed[pair[0]] = pair[1]
	}
	return changed
}

func (f formFields) without(name string) formFields {
	changed := maps.Clone(f)
	delete(changed, name)
	return changed
}

// encode returns the form's body. after has the names and values of the fields that follow the file.
func (f formFields) encode(file string, after ...string) []byte {
	var body bytes.Buffer // its writes do not fail
	w := multipart.NewWriter(&body)
	_ = w.SetBoundary(formBoundary)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		_ = w.WriteField(name, f[name])
	}
	part, _ := w.CreateFormFile("file", `C:\photos\käse 1.jpg`)
	_, _ = io.WriteString(part, file)
	for pair := range slices.Chunk(after, 2) {
		_ = w.WriteField(pair[0], pair[1])
	}
	_ = w.Close()
	return body.Bytes()
}

// signForm has the AWS SDK sign a form.
func (s *browserServer) signForm(t *testing.T, signer aws.Credentials, key string, conditions ...any) formFields {
	t.Helper()
	signed, err := awss3.NewPresignClient(s.sdk(signer)).PresignPostObject(t.Context(), &awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: &key},
		func(o *awss3.PresignPostOptions) { o.Conditions = conditions })
	if err != nil {
		t.Fatal(err)
	}
	return signed.Values
}

// signFields signs a form as root, with further fields that the policy allows.
func (s *browserServer) signFields(t *testing.T, key string, pairs ...string) formFields {
	t.Helper()
	var conditions []any
	for pair := range slices.Chunk(pairs, 2) {
		conditions = append(conditions, []any{"starts-with", "$" + pair[0], ""})
	}
	return s.signForm(t, s.rootKey(), key, conditions...).with(pairs...)
}

func (s *browserServer) post(t *testing.T, target string, fields formFields, file string, after ...string) answer {
	t.Helper()
	return s.send(t, s.request(t, "POST", target, fields.encode(file, after...), "Content-Type", formType))
}

func (s *browserServer) expectPost(t *testing.T, code string, fields formFields, file string, after ...string) answer {
	t.Helper()
	a := s.post(t, "/bucket", fields, file, after...)
	if a.code() != code {
		t.Fatalf("POST of %d bytes with %.80q: %d %s, expected %s", len(file), fields, a.StatusCode, a.body, code)
	}
	return a
}

// serveBody calls the handler directly, with a body that may differ from its stated length.
func (s *browserServer) serveBody(t *testing.T, body io.Reader, length int) answer {
	r, w := httptest.NewRequestWithContext(t.Context(), "POST", "/bucket", body), httptest.NewRecorder()
	r.Header.Set("Content-Type", formType)
	r.ContentLength = int64(length)
	s.handler.ServeHTTP(w, r)
	return answer{Response: &http.Response{StatusCode: w.Code}, body: w.Body.Bytes()}
}

func (s *browserServer) expectNothingStored(t *testing.T) {
	t.Helper()
	for _, target := range []string{"/bucket", "/bucket?uploads"} {
		if a := s.expectOK(t, "GET", target, ""); a.element("Key") != "" {
			t.Fatalf("GET %s: %s", target, a.body)
		}
	}
}

func TestFormStoresFilesOfEverySizeExactly(t *testing.T) {
	s := startBrowserServer(t, Config{})
	const framing = len("\r\n--"+formBoundary+"\r\nContent-Disposition: form-data; name=\"submit\"\r\n\r\n") + len("\r\n--"+formBoundary+"--\r\n")
	for _, size := range []int{0, 1, 9000, maxBufferedFile, maxBufferedFile + form.MaxTrailer, streamedSize, 3<<20 + 1} {
		// The file ends with something that resembles the boundary.
		file := string(random(size)) + "\r\n--" + formBoundary[:len(formBoundary)-1]
		file = file[len(file)-size:]
		for _, after := range [][]string{nil, {"submit", "Upload", "key", "other"}, {"submit", strings.Repeat("x", form.MaxTrailer-framing)}} {
			fields := s.signForm(t, s.rootKey(), "key", []any{"content-length-range", size, size}, []string{"starts-with", "$x-amz-checksum-crc32", ""})
			a := s.expectPost(t, "(204)", fields.with("x-amz-checksum-crc32", crcB64([]byte(file))), file, after...)
			got := s.expectOK(t, "GET", "/bucket/key", "", "x-amz-checksum-mode", "ENABLED")
			etag := fmt.Sprintf(`"%x"`, md5.Sum([]byte(file)))
			if string(got.body) != file || got.Header.Get("ETag") != etag || a.Header.Get("ETag") != etag || got.Header.Get("X-Amz-Checksum-Crc32") != crcB64([]byte(file)) {
				t.Fatalf("a file of %d bytes is read as %d bytes with %v", size, len(got.body), got.Header)
			}
			s.expectCode(t, "(204)", "DELETE", "/bucket/key", "")
		}
	}
	s.expectNothingStored(t)
}

func TestRefusedFormLeavesNoObjectAndNoUpload(t *testing.T) {
	s := startBrowserServer(t, Config{})
	for _, size := range []int{100, streamedSize} {
		file, fields := string(random(size)), s.signFields(t, "key")
		limited := func(low, high int) formFields {
			return s.signForm(t, s.rootKey(), "key", []any{"content-length-range", low, high})
		}
		s.expectPost(t, "EntityTooLarge", limited(0, size-1), file)
		s.expectPost(t, "EntityTooSmall", limited(size+1, size+1), file)
		s.expectPost(t, "BadDigest", s.signFields(t, "key", "x-amz-checksum-crc32", crcB64(nil)), file)
		s.expectPost(t, "BadDigest", s.signFields(t, "key", "Content-MD5", "1B2M2Y8AsgTpgAmY7PhCfg=="), file)
		s.expectPost(t, "MaxMessageLengthExceeded", fields, file, "file", strings.Repeat("x", form.MaxTrailer+8<<10))

		body := fields.encode(file, "submit", "Upload")
		end := bytes.Index(body, []byte(file)) + size
		for _, cut := range []int{end - size/2, end, end + 10} { // a complete request with an incomplete form
			if a := s.serveBody(t, bytes.NewReader(body[:cut]), cut); a.code() != "MalformedPOSTRequest" {
				t.Fatalf("form cut at %d of %d bytes: %s", cut, len(body), a.code())
			}
		}
		for _, cut := range []int{10, end - size/2, end, len(body) - 1} { // a lost connection
			if a := s.serveBody(t, io.MultiReader(bytes.NewReader(body[:cut]), iotest.ErrReader(syscall.ECONNRESET)), len(body)); a.code() != "IncompleteBody" {
				t.Fatalf("request cut at %d of %d bytes: %s", cut, len(body), a.code())
			}
		}
		for code, length := range map[string]int{"EntityTooLarge": MaxPutSize + 1<<20, "MissingContentLength": -1} {
			if a := s.serveBody(t, bytes.NewReader(body), length); a.code() != code {
				t.Fatalf("Content-Length %d: %s", length, a.code())
			}
		}
		s.expectNothingStored(t)
	}
}

func TestFormFieldsSetTheObjectsAttributes(t *testing.T) {
	s := startBrowserServer(t, Config{})
	s.expectOK(t, "PUT", "/bucket?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	lock := "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
	s.expectOK(t, "PUT", "/bucket?object-lock", lock, "x-amz-checksum-crc32", crcB64([]byte(lock)))
	stored := []string{"Content-Type", "image/jpeg", "cache-control", "no-cache", "Content-Encoding", "gzip", "X-Amz-Meta-Team", "ml",
		"x-amz-object-lock-mode", "GOVERNANCE", "x-amz-object-lock-legal-hold", "ON"}
	fields := s.signFields(t, "replaced", append(stored, "key", "in/${filename}", "Content-Disposition", `attachment; filename="${filename}"`,
		"acl", "private", "Expires", "", "x-amz-object-lock-retain-until-date", time.Now().Add(time.Hour).UTC().Format(time.RFC3339),
		"tagging", "<Tagging><TagSet><Tag><Key>a b</Key><Value>1+1=2</Value></Tag></TagSet></Tagging>")...)
	for _, size := range []int{4, streamedSize} {
		id := s.expectPost(t, "(204)", fields, string(random(size))).Header.Get("X-Amz-Version-Id")
		target := "/bucket/in/k%C3%A4se%201.jpg?versionId=" + id
		got := s.expectOK(t, "HEAD", target, "").Header
		for pair := range slices.Chunk(append(stored, "Content-Disposition", `attachment; filename="käse 1.jpg"`), 2) {
			if got.Get(pair[0]) != pair[1] {
				t.Errorf("%s is %q, expected %q", pair[0], got.Get(pair[0]), pair[1])
			}
		}
		if tags := s.expectOK(t, "GET", target+"&tagging", ""); tags.element("Key") != "a b" || tags.element("Value") != "1+1=2" {
			t.Errorf("tags: %s", tags.body)
		}
		s.expectCode(t, "AccessDenied", "DELETE", target, "")
	}
}

func TestFormRefusesFieldsThatAPutWouldRefuse(t *testing.T) {
	s := startBrowserServer(t, Config{})
	for _, c := range [][]string{
		{"NotImplemented", "x-amz-storage-class", "GLACIER"},
		{"NotImplemented", "x-amz-checksum-future", "AA=="},
		{"NotImplemented", "x-amz-copy-source", "bucket/other"},
		{"NotImplemented", "If-None-Match", "*"},
		{"AccessControlListNotSupported", "acl", "public-read"},
		{"InvalidRequest", rdma.HeaderToken, rdmaToken},
		{"InvalidRequest", "x-amz-checksum-algorithm", "CRC32"},
		{"InvalidRequest", "x-amz-object-lock-legal-hold", "ON"},
		{"InvalidArgument", "x-amz-meta-a", "1\r\nSet-Cookie: 2"},
		{"InvalidArgument", "x-amz-meta-a b", "1"},
		{"InvalidArgument", "x-amz-meta-a", "1", "X-Amz-Meta-A", "1"},
		{"InvalidArgument", "acl", "private", "x-amz-acl", "private"},
		{"InvalidArgument", "key", ""},
		{"InvalidURI", "key", "\xff"},
		{"KeyTooLongError", "key", strings.Repeat("k", 1025)},
		{"MalformedXML", "tagging", "a=b"},
		{"MetadataTooLarge", "x-amz-meta-a", strings.Repeat("x", 20<<10)},
	} {
		s.expectPost(t, c[0], s.signFields(t, "key", c[1:]...), "data")
	}
	s.expectNothingStored(t)
}

func TestOnlyTheFormDecidesWhatIsStored(t *testing.T) {
	s := startBrowserServer(t, Config{})
	body := s.signFields(t, "key").encode("data")
	request := func(target string, headers ...string) *http.Request {
		return s.request(t, "POST", target, body, append(headers, "Content-Type", formType)...)
	}
	presigned := request("/bucket")
	rootSigner().Presign(presigned, time.Minute)
	for _, c := range []struct {
		code string
		got  answer
	}{
		{"InvalidRequest", s.send(t, request("/bucket", rdma.HeaderToken, rdmaToken))},
		{"InvalidRequest", s.do(t, "POST", "/bucket", body, "Content-Type", formType)},
		{"InvalidRequest", s.send(t, presigned)},
		{"NotImplemented", s.send(t, request("/bucket?policy"))},
		{"AccessDenied", s.send(t, request("/other"))},
		{"InvalidBucketName", s.send(t, request("/bucket%2Fprefix"))},
		{"PreconditionFailed", s.send(t, s.request(t, "POST", "/bucket", body))},
	} {
		if c.got.code() != c.code {
			t.Errorf("%s with %v: %s, expected %s", c.got.Request.URL, c.got.Request.Header, c.got.code(), c.code)
		}
	}
	s.expectNothingStored(t)

	a := s.send(t, request("/bucket?x-amz-meta-query=1&key=other", "x-amz-meta-header", "1", "x-amz-tagging", "a=b", "Cache-Control", "public", "x-amz-copy-source", "bucket/x"))
	got := s.expectOK(t, "GET", "/bucket/key", "")
	if a.code() != "(204)" || string(got.body) != "data" || got.Header.Get("Content-Type") != defaultContentType {
		t.Fatalf("%s; stored %q with %v", a.code(), got.body, got.Header)
	}
	for _, name := range []string{"X-Amz-Meta-Query", "X-Amz-Meta-Header", "X-Amz-Tagging-Count", "Cache-Control"} {
		if got.Header[name] != nil {
			t.Errorf("%s was stored", name)
		}
	}
}

func TestFormNeedsAValidSignatureAndPolicy(t *testing.T) {
	s := startBrowserServer(t, Config{})
	fields := s.signFields(t, "key")
	credential := func(old, replacement string) formFields {
		return fields.with("X-Amz-Credential", strings.Replace(fields["X-Amz-Credential"], old, replacement, 1))
	}
	s.expectPost(t, "SignatureDoesNotMatch", fields.with("policy", s.signFields(t, "other")["policy"], "key", "other"), "data")
	s.expectPost(t, "InvalidAccessKeyId", credential(iamtest.RootAccessKey, "UNKNOWN"), "data")
	s.expectPost(t, "InvalidArgument", credential("/s3/", "/sts/"), "data")
	s.expectPost(t, "InvalidArgument", credential("us-east-1", "eu-west-1"), "data")
	s.expectPost(t, "InvalidArgument", fields.with("X-Amz-Date", "20010101T000000Z"), "data")
	s.expectPost(t, "InvalidArgument", fields.with("X-Amz-Algorithm", "AWS4-HMAC-SHA1"), "data")
	s.expectPost(t, "InvalidArgument", fields.with("AWSAccessKeyId", iamtest.RootAccessKey), "data")
	for name := range fields {
		s.expectPost(t, "InvalidArgument", fields.without(name), "data")
	}
	s.expectPost(t, "AccessDenied", fields.with("key", "other"), "data")
	s.expectPost(t, "AccessDenied", fields.with("bucket", "other"), "data")
	s.expectPost(t, "AccessDenied", fields.with("Content-Type", "text/html"), "data")
	s.expectPost(t, "InvalidPolicyDocument", s.signForm(t, s.rootKey(), "key", []string{"ends-with", "$key", "y"}), "data")
	s.expectNothingStored(t)
	s.expectPost(t, "(204)", fields.with("bucket", "bucket", "x-ignore-note", "1"), "data")
}

func TestV2FormsNeedTheSetting(t *testing.T) {
	sign := func(expires time.Duration) formFields {
		policy := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `{"expiration": %q, "conditions": [{"bucket": "bucket"}, {"key": "key"}]}`,
			time.Now().Add(expires).UTC().Format(time.RFC3339)))
		mac := hmac.New(sha1.New, []byte(iamtest.RootSecret))
		mac.Write([]byte(policy))
		return formFields{"key": "key", "AWSAccessKeyId": iamtest.RootAccessKey, "policy": policy, "signature": base64.StdEncoding.EncodeToString(mac.Sum(nil))}
	}
	startBrowserServer(t, Config{}).expectPost(t, "InvalidRequest", sign(time.Hour), "data")
	s := startBrowserServer(t, Config{SigV2: true})
	s.expectPost(t, "AccessDenied", sign(-time.Second), "data")
	s.expectPost(t, "SignatureDoesNotMatch", sign(time.Hour).with("signature", sign(2 * time.Hour)["signature"]), "data")
	s.expectPost(t, "InvalidArgument", sign(time.Hour).without("signature"), "data")
	s.expectNothingStored(t)
	s.expectPost(t, "(204)", sign(time.Hour), "data")
}

func TestMinIOClientSignsForms(t *testing.T) {
	s := startBrowserServer(t, Config{SigV2: true})
	for _, key := range []*miniocreds.Credentials{miniocreds.NewStaticV4(iamtest.RootAccessKey, iamtest.RootSecret, ""), miniocreds.NewStaticV2(iamtest.RootAccessKey, iamtest.RootSecret, "")} {
		client, err := minio.New(s.Listener.Addr().String(), &minio.Options{Creds: key, Region: "us-east-1"})
		policy := minio.NewPostPolicy()
		if err := cmp.Or(err, policy.SetBucket("bucket"), policy.SetKey("key"), policy.SetExpires(time.Now().Add(time.Hour)), policy.SetContentLengthRange(1, 10),
			policy.SetUserMetadata("team", "ml"), policy.SetChecksum(minio.ChecksumCRC32C.ChecksumBytes([]byte("data")))); err != nil {
			t.Fatal(err)
		}
		_, fields, err := client.PresignedPostPolicy(t.Context(), policy)
		if err != nil {
			t.Fatal(err)
		}
		s.expectPost(t, "BadDigest", fields, "other")
		s.expectPost(t, "(204)", fields, "data")
	}
}

func TestFormHasTheRightsOfItsSigner(t *testing.T) {
	s := startBrowserServer(t, Config{})
	reader := s.userKey("reader", iam.Change{Grant: []iam.Grant{{Bucket: "bucket"}}})
	writer := s.userKey("writer", iam.Change{Grant: []iam.Grant{{Bucket: "bucket", Write: true}}})
	session := s.assume(t, writer, url.Values{"Policy": {allowOn("s3:PutObject", "bucket/in/*")}})
	tagged := s.signForm(t, session, "in/key", []string{"starts-with", "$tagging", ""})
	for _, size := range []int{4, streamedSize} {
		file := string(random(size))
		s.expectPost(t, "AccessDenied", s.signForm(t, reader, "key"), file)
		s.expectPost(t, "AccessDenied", s.signForm(t, session, "key"), file)
		s.expectPost(t, "AccessDenied", tagged.with("tagging", "<Tagging><TagSet><Tag><Key>a</Key></Tag></TagSet></Tagging>"), file)
	}
	s.expectPost(t, "InvalidAccessKeyId", tagged.without("X-Amz-Security-Token"), "data")
	s.expectPost(t, "InvalidToken", tagged.with("X-Amz-Security-Token", "other"), "data")
	s.expectNothingStored(t)
	s.expectPost(t, "(204)", tagged, string(random(streamedSize)))
	fields := s.signForm(t, writer, "key")
	s.expectPost(t, "(204)", fields, "data")
	if err := s.iam.Authority.DeleteKey(t.Context(), writer.AccessKeyID); err != nil {
		t.Fatal(err)
	}
	s.expectPost(t, "InvalidAccessKeyId", fields, "data")
}

func TestAnonymousFormNeedsABucketPolicy(t *testing.T) {
	s := startBrowserServer(t, Config{})
	const page = "https://app.example/upload"
	send := func(code string, fields formFields, referer string) {
		t.Helper()
		if a := s.send(t, s.request(t, "POST", "/bucket", fields.encode("data"), "Content-Type", formType, "Referer", referer)); a.code() != code {
			t.Fatalf("%v from %q: %s, expected %s", fields, referer, a.code(), code)
		}
	}
	fields := formFields{"key": "in/key"}
	send("AccessDenied", fields, page)
	if err := s.iam.Authority.SetBucketPolicy(t.Context(), "bucket", `{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Principal": "*",
		"Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/in/*", "Condition": {"StringEquals": {"aws:Referer": "`+page+`"}}}}`); err != nil {
		t.Fatal(err)
	}
	send("AccessDenied", fields.with("key", "key"), page)
	send("AccessDenied", fields.with("Referer", page), "")
	send("InvalidArgument", fields.with("policy", "e30="), page)
	s.expectNothingStored(t)
	send("(204)", fields, page)
	s.expectOK(t, "GET", "/bucket/in/key", "")
}

func TestFormChoosesItsResponse(t *testing.T) {
	s := startBrowserServer(t, Config{Domain: "s3.test"})
	const key, etag = "a/<b> &c", "8d777f385d3dfec8815d20f7496026dc"
	object, result := s.URL+"/bucket/a/%3Cb%3E%20%26c", "bucket=bucket&key=a%2F%3Cb%3E%20%26c&etag=%22"+etag+"%22"
	for _, c := range [][]string{
		{"(200)", object, "success_action_status", "200"},
		{"(204)", object, "success_action_status", "404"},
		{"(204)", object, "success_action_redirect", "javascript://x/%0aalert(1)"},
		{"(204)", object, "success_action_redirect", "https://app.example/\r\nSet-Cookie: a"},
		{"(303)", "https://app.example/done?" + result, "redirect", "https://app.example/done"},
		{"(303)", "https://app.example/?id=1&" + result + "#top", "success_action_redirect", "https://app.example/?id=1#top", "success_action_status", "201"},
	} {
		if a := s.expectPost(t, c[0], s.signFields(t, key, c[2:]...), "data"); a.Header.Get("Location") != c[1] || len(a.body) > 0 {
			t.Errorf("%q: Location %s, body %q", c[2:], a.Header.Get("Location"), a.body)
		}
	}
	r := s.request(t, "POST", "/", s.signFields(t, key, "success_action_status", "201").encode("data"), "Content-Type", formType)
	r.Host = "bucket.s3.test"
	want := "<Location>http://bucket.s3.test/a/%3Cb%3E%20%26c</Location><Bucket>bucket</Bucket><Key>a/&lt;b&gt; &amp;c</Key><ETag>&quot;" + etag + "&quot;</ETag>"
	if a := s.send(t, r); a.StatusCode != http.StatusCreated || a.element("PostResponse") != want {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
}

func TestFormsAreBoundedBeforeAuthentication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := startOnPipes(t, Config{MaxRequests: 4})
		defer s.Close()
		fields := s.signFields(t, "key")
		body := fields.encode("the file")
		stallAt := func(text string) io.ReadWriteCloser {
			conn, err := p.dial(t.Context(), "", "")
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(conn, "POST /bucket HTTP/1.1\r\nHost: s3\r\nConnection: close\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s",
				formType, len(body), body[:bytes.Index(body, []byte(text))])
			synctest.Wait()
			return conn
		}
		inFile, inFields := stallAt("the file"), stallAt("filename")
		defer inFile.Close()
		defer inFields.Close()
		s.expectPost(t, "(204)", fields, "data")
		s.expectOK(t, "PUT", "/bucket/other", "data")
		if response, err := io.ReadAll(inFields); !bytes.Contains(response, []byte("must arrive within")) {
			t.Errorf("the form that stalled in its fields: %s, %v", response, err)
		}
		s.expectPost(t, "(204)", fields, "data")
		_, _ = inFile.Write(body[bytes.Index(body, []byte("the file")):])
		if response, err := io.ReadAll(inFile); !bytes.HasPrefix(response, []byte("HTTP/1.1 204")) {
			t.Errorf("the form that paused in its file: %s, %v", response, err)
		}
		synctest.Wait()
		if got := s.metrics.last(); got.op != "PostObject" || got.in != int64(len(body)) {
			t.Errorf("the upload was counted as %+v", got)
		}
	})
}

func TestBucketPolicySeesHowAFormWasSigned(t *testing.T) {
	s := startBrowserServer(t, Config{})
	if err := s.iam.Authority.SetBucketPolicy(t.Context(), "bucket", `{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Principal": "*",
		"Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/*",
		"Condition": {"StringEquals": {"s3:authType": "POST"}, "NumericLessThan": {"s3:signatureAge": 3600000}}}}`); err != nil {
		t.Fatal(err)
	}
	user := s.userKey("alice", iam.Change{})
	s.expectPost(t, "(204)", s.signForm(t, user, "key"), "data")
	if err := s.putAs(t, user, "key"); apiCode(err) != "AccessDenied" {
		t.Fatalf("PutObject: %v", err)
	}
}
