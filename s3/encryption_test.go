package s3

import (
	"context"
	"crypto/md5"
	"crypto/tls"
	"fmt"
	"hash"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/iam/policy"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/auth/authtest"
	"objstore/shard/shardtest"
)

const crc32OfData = "rfPzYw=="

func TestEveryUploadPathEncryptsAsAsked(t *testing.T) {
	s := startEncrypting(t)
	s.setBucketPolicy(allowing("s3:PutObject", "bucket/form", toEveryone))
	for _, content := range []string{"", "data", strings.Repeat("x", streamedSize)} {
		for _, mode := range sseModes {
			put := s.request(t, "PUT", "/bucket/put", []byte(content), mode.create...)
			signerOf(s.root).Sign(put, authtest.Hash([]byte(content)))
			s.expectStored(s.expectOf("(200)", put), "/bucket/put", content, mode)

			query := url.Values{}
			for pair := range slices.Chunk(mode.create, 2) {
				query.Set(pair[0], pair[1])
			}
			presigned := s.build(nil, "PUT /bucket/url?"+query.Encode(), content)
			signerOf(s.root).Presign(presigned, time.Hour)
			s.expectStored(s.expectOf("(200)", presigned), "/bucket/url", content, mode)

			s.expectEncryption(s.expect(s.root, "(200)", "POST /bucket/open?uploads", "", mode.create...), mode.create)
			upload := s.beginUpload(s.root, mode.create...)
			part := s.expect(s.root, "(200)", "PUT "+upload+"&partNumber=1", content, mode.access...)
			s.expectEncryption(part, mode.create)
			s.expectStored(s.expect(s.root, "(200)", "POST "+upload, listOfPart(part), mode.access...), "/bucket/parts", content, mode)

			s.expectStored(s.postForm("(204)", content, mode.create...), "/bucket/form", content, mode)
		}
	}
}

func TestRDMACarriesThePlaintextOfEncryptedObjects(t *testing.T) {
	s, client := startTeam(t), &memory{}
	s.serveTLS(func(d *Deps) { d.RDMA = client })
	content := strings.Repeat("weights ", 40_000)
	transfer := func(method string, buffer []byte, headers []string) answer {
		client.mu.Lock()
		client.b = buffer
		client.mu.Unlock()
		r := s.request(t, method, "/bucket/key", nil, append(headers, "x-amz-rdma-token", tokenOf(len(content)))...)
		signerOf(s.root).Sign(r, authtest.Hash(nil))
		return s.expectOf("(200)", r)
	}
	for name, mode := range sseModes {
		s.expectStored(transfer("PUT", []byte(content), mode.create), "/bucket/key", content, mode)
		s.expectEncryption(transfer("GET", make([]byte, len(content)), mode.access), mode.create)
		if string(client.b) != content {
			t.Errorf("%s: the client's memory differs from the object", name)
		}
	}
}

func TestCopiesConvertBetweenAllModes(t *testing.T) {
	s := startEncrypting(t)
	for _, from := range sseModes {
		for _, to := range sseModes {
			s.expect(s.root, "(200)", "PUT /bucket/key", "data", from.create...)
			source := append(from.source, "x-amz-copy-source", "bucket/key")
			upload := s.beginUpload(s.root, to.create...)
			part := s.expect(s.root, "(200)", "PUT "+upload+"&partNumber=1", "", slices.Concat(source, to.access)...)
			s.expectEncryption(part, to.create)
			s.expectStored(s.expect(s.root, "(200)", "POST "+upload, listOfPart(part), to.access...), "/bucket/parts", "data", to)

			headers := slices.Concat(source, to.create)
			s.expectStored(s.expect(s.root, "(200)", "PUT /bucket/copy", "", headers...), "/bucket/copy", "data", to)
			if from.source == nil && to.create == nil {
				s.expect(s.root, "InvalidRequest", "PUT /bucket/key", "", headers...)
			} else {
				s.expectStored(s.expect(s.root, "(200)", "PUT /bucket/key", "", headers...), "/bucket/key", "data", to)
			}
		}
	}
}

func TestEncryptedBodiesAreVerifiedAndKeepTheirChecksums(t *testing.T) {
	s := startEncrypting(t)
	for name, mode := range sseModes {
		upload := s.beginUpload(s.root, append(mode.create, "x-amz-checksum-algorithm", "CRC32", "x-amz-checksum-type", "FULL_OBJECT")...)
		for _, target := range []string{"/bucket/new", upload + "&partNumber=1"} {
			r := s.request(t, "PUT", target, []byte("data"), mode.create...)
			signerOf(s.root).Sign(r, authtest.Hash(nil))
			s.expectOf("XAmzContentSHA256Mismatch", r)
			r = s.request(t, "PUT", target, []byte("data"), append(mode.create, "Content-MD5", md5B64(nil))...)
			signerOf(s.root).Sign(r, authtest.Hash([]byte("data")))
			s.expectOf("BadDigest", r)
		}
		part := s.expect(s.root, "(200)", "PUT "+upload+"&partNumber=1", "data", mode.access...)
		headers := append(mode.access, "x-amz-checksum-mode", "ENABLED", "x-amz-object-attributes", "Checksum")
		for _, line := range []string{"GET " + upload, "POST " + upload, "POST " + upload, "HEAD /bucket/parts", "GET /bucket/parts?attributes"} {
			a := s.expect(s.root, "(200)", line, listOfPart(part), headers...)
			if got := a.element("ChecksumCRC32") + a.Header.Get("X-Amz-Checksum-Crc32"); got != crc32OfData {
				t.Errorf("%s: %s has the checksum %q", name, line, got)
			}
		}
	}
}

// md5Refuser fails the uploads that would compute an MD5.
type md5Refuser struct{ teamEngine }

func refuseMD5(digests []hash.Hash) error {
	if slices.ContainsFunc(digests, func(h hash.Hash) bool { return h.Size() == md5.Size }) {
		return oerr.E("test", oerr.BadDigest, nil)
	}
	return nil
}

func (md5Refuser) Put(_ context.Context, req *object.PutRequest) (object.PutResult, error) {
	return object.PutResult{}, refuseMD5(req.Body.Digests)
}

func (e md5Refuser) PutPart(ctx context.Context, req *object.PutPartRequest) (metadata.Part, error) {
	open, err := e.ListParts(ctx, req.Bucket, req.Key, req.UploadID, 0, 1)
	if err == nil {
		err = refuseMD5(append(req.ExtraDigests(&open.Upload), req.Body.Digests...))
	}
	return metadata.Part{}, err
}

func TestARandomETagCostsNoMD5(t *testing.T) {
	s := startTeam(t)
	s.serveTLS(func(d *Deps) { d.Engine = md5Refuser{s.store} })
	for name, code := range map[string]string{"s3": "BadDigest", "kms": "(200)", "customer": "(200)"} {
		headers := sseModes[name].create
		for _, target := range []string{"/bucket/new", s.beginUpload(s.root, headers...) + "&partNumber=1"} {
			r := s.request(t, "PUT", target, []byte("data"), headers...)
			signerOf(s.root).Sign(r, authtest.Hash([]byte("data")))
			s.expectOf(code, r)
		}
	}
}

func TestACustomerKeyMustFitItsObject(t *testing.T) {
	s, wrong := startEncrypting(t), ownKeyHeaders.with("b")
	s.expect(s.root, "(200)", "PUT /bucket/secret", "data", withSSEC...)
	s.expect(s.root, "(400)", "HEAD /bucket/secret", "")
	s.expect(s.root, "InvalidRequest", "GET /bucket/secret", "", "If-None-Match", "*")
	s.expect(s.root, "InvalidRequest", "GET /bucket/secret?attributes", "", "x-amz-object-attributes", "ETag")
	s.expect(s.root, "AccessDenied", "GET /bucket/secret", "", wrong...)
	s.expect(s.root, "InvalidRequest", "GET /bucket/key", "", withSSEC...)
	s.expect(s.root, "InvalidArgument", "GET /bucket/secret", "", withSSES3...)
	s.expect(s.root, "(200)", "GET /bucket/key", "", withSSES3...)
	s.expect(s.root, "InvalidRequest", "PUT /bucket/copy", "", "x-amz-copy-source", "bucket/secret")
	s.expect(s.root, "InvalidRequest", "PUT /bucket/key", "", append(sourceKeyHeaders.with("a"), "x-amz-copy-source", "bucket/key")...)

	both := batchOf("key", "secret")
	if got := s.batch(s.root, both, withSSEC...).bodies; !slices.Equal(got, []string{"data", "data"}) {
		t.Errorf("the batch has %q", got)
	}
	for _, both.Head = range []bool{false, true} {
		s.expectStatuses(s.batch(s.root, both), 200, 400)
		s.expectStatuses(s.batch(s.root, both, wrong...), 200, 403)
	}

	upload := s.beginUpload(s.root, withSSEC...)
	s.expect(s.root, "InvalidRequest", "PUT "+upload+"&partNumber=1", "data")
	s.expect(s.root, "InvalidRequest", "PUT "+upload+"&partNumber=1", "data", wrong...)
	list := listOfPart(s.expect(s.root, "(200)", "PUT "+upload+"&partNumber=1", "data", append(withSSEC, "x-amz-checksum-crc32", crc32OfData)...))
	s.expect(s.root, "InvalidRequest", "POST "+upload, list, wrong...)
	s.expect(s.root, "InvalidRequest", "POST "+upload, list, "x-amz-checksum-crc32", crc32OfData)
	s.expect(s.root, "(200)", "POST "+upload, list)
}

func TestARequestForEncryptionNeverStoresPlaintext(t *testing.T) {
	s := startEncrypting(t)
	s.setBucketPolicy(allowing("s3:PutObject", "bucket/*", toEveryone))
	upload := s.beginUpload(s.root)
	list := listOfPart(s.expect(s.root, "(200)", "PUT "+upload+"&partNumber=1", "data"))
	refuseParts := func(code string, headers []string) {
		s.expect(s.root, code, "PUT "+upload+"&partNumber=2", "data", headers...)
		s.expect(s.root, code, "PUT "+upload+"&partNumber=2", "", append(headers, "x-amz-copy-source", "bucket/key")...)
		s.expect(s.root, code, "POST "+upload, list, headers...)
	}
	refuseObjects := func(code string, headers []string) {
		s.expect(s.root, code, "PUT /bucket/new", "data", headers...)
		s.expect(s.root, code, "PUT /bucket/new", "", append(headers, "x-amz-copy-source", "bucket/key")...)
		s.expect(s.root, code, "POST /bucket/new?uploads", "", headers...)
		s.postForm(code, "data", headers...)
	}
	refuseParts("InvalidArgument", withSSES3)
	refuseParts("InvalidRequest", withSSEC)
	for _, headers := range [][]string{
		withSSEC[:2:2], withSSEC[:4:4], withSSEC[2:], append(withSSEC[:5:5], md5B64(nil)), append(withSSEC, withSSES3...),
		{ownKeyHeaders.algorithm, "AES256", ownKeyHeaders.key, base64Text("short"), ownKeyHeaders.md5, md5B64([]byte("short"))},
		{sseHeader, "AES128"}, {kmsKeyHeader, "models"}, append(withSSES3, kmsKeyHeader, "models"), {bucketKeyHeader, "yes"},
		withKMSKey("../sys"), withKMSKey("alias/"), withKMSKey(strings.Repeat("k", metadata.MaxKeyName+1)),
		append(withKMSKey("models"), kmsContextHeader, base64Text(`{"a":1}`)),
	} {
		refuseObjects("InvalidArgument", headers)
	}
	refuseObjects("InvalidEncryptionAlgorithmError", append(withSSEC[2:], ownKeyHeaders.algorithm, "DES"))
	refuseObjects("NotImplemented", []string{sseHeader, "aws:kms:dsse"})
	refuseObjects("NotImplemented", []string{sseHeader + "-Future", "on"})
	s.expect(s.root, "NotImplemented", "PUT /bucket/new?x-amz-server-side-encryption=AES256", "data")
	s.expect(s.root, "InvalidArgument", "PUT /bucket/new", "data", sseHeader, "", sseHeader, "AES256")

	s.kms.Fail(oerr.Errorf("test", oerr.KMSUnavailable, "sealed"))
	refuseObjects("ServiceUnavailable", withSSES3)

	s.serve(Config{}, func(*Deps) {}) // without TLS
	refuseObjects("InvalidArgument", withSSEC)
	if a := s.expect(s.root, "(200)", "GET /bucket?list-type=2", ""); a.element("KeyCount") != "1" {
		t.Errorf("something was stored: %s", a.body)
	}
}

func TestMetadataIsReadableWithoutTheKMS(t *testing.T) {
	s := startEncrypting(t)
	headers := append(withKMSKey("models"), kmsContextHeader, base64Text(`{"team":"ml"}`), bucketKeyHeader, "true")
	s.expectEncryption(s.expect(s.root, "(200)", "PUT /bucket/kms", "data", headers...), headers)
	s.expect(s.root, "(200)", "PUT /bucket/s3", "data", withSSES3...)
	s.kms.Fail(oerr.Errorf("test", oerr.KMSRefused, "revoked"))
	s.store.Engine = newEngineWithKMS(t, s.store.source, s.router, shardtest.NewCluster(3), &s.kms) // it has cached no key
	s.serve(Config{}, func(*Deps) {})

	s.expectEncryption(s.expect(s.root, "(200)", "HEAD /bucket/kms", ""), withKMSKey("models"))
	s.expect(s.root, "(200)", "HEAD /bucket/s3", "", "x-amz-checksum-mode", "ENABLED")
	s.expect(s.root, "(400)", "HEAD /bucket/kms", "", "x-amz-checksum-mode", "ENABLED")
	if a := s.expect(s.root, "KMS.DisabledException", "GET /bucket/s3", ""); !strings.Contains(a.element("Message"), "revoked") {
		t.Errorf("the error lacks its cause: %s", a.body)
	}
	both := batchOf("key", "kms")
	s.expectStatuses(s.batch(s.root, both), 200, 400)
	both.Head = true
	s.expectStatuses(s.batch(s.root, both), 200, 200)
}

// hangingKMS never unwraps a key.
type hangingKMS struct{ sse.KMS }

func (hangingKMS) Unwrap(ctx context.Context, _ string, _ []byte) (sse.Key, error) {
	<-ctx.Done()
	return sse.Key{}, ctx.Err()
}

func TestAnRDMAReadThatWaitsForTheKMSIsDeclined(t *testing.T) {
	t.Parallel() // it waits for two deadlines
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket/key", "data", withSSES3...)
	s.store.Engine = newEngineWithKMS(t, s.store.source, s.router, shardtest.NewCluster(3), hangingKMS{})
	s.serve(Config{}, func(d *Deps) { d.RDMA = &memory{} })
	for line, body := range map[string]string{"GET /bucket/key": "", postBatch: s.encode(batchOf("key"))} {
		if a := s.send(t, s.build(s.root, line, body, withToken...)); a.rdma().reply != "501" || !strings.Contains(fmt.Sprint(a.Header), "late") {
			t.Errorf("%s: %d %v %s", line, a.StatusCode, a.Header, a.body)
		}
	}
}

func TestNamingAKeyNeedsAGrant(t *testing.T) {
	s := startEncrypting(t)
	user := s.user(allowing("s3:*", "*"))
	for id, code := range map[string]string{"": "(200)", "alias/aws/s3": "(200)", "alias/models": "(200)",
		"payroll": "AccessDenied", "unknowable": "ServiceUnavailable"} {
		s.expect(user, code, "PUT /bucket/new", "data", withKMSKey(id)...)
		s.expect(user, code, "POST /bucket/new?uploads", "", withKMSKey(id)...)
	}
	s.expect(user, "AccessDenied", "PUT /bucket?encryption", encryptionRule(byDefault("aws:kms", "payroll")))
	s.serve(Config{}, func(d *Deps) { d.KeyGrants = s.cluster.Authority }) // which has granted nothing
	s.expect(user, "AccessDenied", "PUT /bucket/new", "data", withKMSKey("models")...)
}

func TestKeyIDsMatchPoliciesInEverySpelling(t *testing.T) {
	s := startEncrypting(t)
	ids := []string{"models", "alias/models", "arn:aws:kms:models", "arn:aws:kms:::key/models", "arn:aws-cn:kms:r:1:alias/models"}
	conditions := []string{onCondition("ArnLike", policy.KeySSEKMSKeyID, "arn:aws:kms:*:*:key/mod*"),
		onCondition("StringLike", policy.KeySSEKMSKeyID, "arn:aws:kms:*key/models")}
	for _, id := range ids {
		conditions = append(conditions, onCondition("StringEquals", policy.KeySSEKMSKeyID, id))
		s.expectEncryption(s.expect(s.root, "(200)", "PUT /bucket/new", "", withKMSKey(id)...), withKMSKey("models"))
	}
	for _, condition := range conditions {
		user := s.user(allowing("s3:*", "*"), denying("s3:PutObject", "*", condition))
		s.expect(user, "(200)", "PUT /bucket/new", "", withKMSKey("default")...)
		for _, id := range ids {
			s.expect(user, "AccessDenied", "PUT /bucket/new", "", withKMSKey(id)...)
		}
	}
}

func TestAPolicyThatRequiresEncryptionJudgesPartsByTheirUpload(t *testing.T) {
	s := startEncrypting(t)
	user, plain := s.user(), s.beginUpload(s.root)
	for _, c := range []struct {
		key, value string
		sseMode
	}{
		{policy.KeySSE, "AES256", sseMode{create: []string{sseHeader, "aes256"}}},
		{policy.KeySSEKMSKeyID, "models", sseModes["kms"]},
		{policy.KeySSECustomerAlgorithm, "AES256", sseModes["customer"]},
	} {
		s.setBucketPolicy(allowing("s3:PutObject", "bucket/*", toEveryone),
			denying("s3:PutObject", "bucket/*", toEveryone, onCondition("StringNotEquals", c.key, c.value)))
		s.postForm("AccessDenied", "data")
		s.postForm("(204)", "data", c.create...)
		s.expect(user, "AccessDenied", "PUT "+plain+"&partNumber=1", "data", c.create...)
		upload := s.beginUpload(user, c.create...)
		part := s.expect(user, "(200)", "PUT "+upload+"&partNumber=1", "data", c.access...)
		for range 2 {
			s.expect(user, "(200)", "POST "+upload, listOfPart(part))
		}
		s.expect(user, "NoSuchUpload", "PUT "+upload+"&partNumber=1", "data", c.access...)
	}
}

func TestRefusalsDoNotQuoteACustomerKey(t *testing.T) {
	s, key := startEncrypting(t), withSSEC[3]
	form, err := awss3.NewPresignClient(s.sdk(s.root)).PresignPostObject(t.Context(),
		&awss3.PutObjectInput{Bucket: new("bucket"), Key: new("form")},
		func(o *awss3.PresignPostOptions) { o.Conditions = []any{map[string]string{ownKeyHeaders.key: key}} })
	s.check(form, err)
	v2 := append(withSSEC, "Date", time.Now().UTC().Format(http.TimeFormat),
		"Authorization", "AWS "+s.root.AccessKey+":"+base64Text(strings.Repeat("s", 20)))
	for _, a := range []answer{
		s.expect(nil, "AccessDenied", "POST /bucket", string(formFields(form.Values).encode("")), "Content-Type", formType),
		s.expect(nil, "SignatureDoesNotMatch", "GET /bucket/key", "", v2...),
		s.expect(s.root, "InvalidArgument", "PUT /bucket/key", "", withKMSKey(key)...),
	} {
		if text := fmt.Sprint(string(a.body), s.takeEvents()); strings.Contains(text, key) {
			t.Errorf("the key is in %s", text)
		}
	}
}

func FuzzEncryptionHeaders(f *testing.F) {
	f.Add("aws:kms", "arn:aws:kms:r:1:key/k", base64Text(`{"a":"b"}`), "", "", "")
	f.Add("", "", "", "AES256", withSSEC[3], withSSEC[5])
	f.Fuzz(func(t *testing.T, algorithm, id, context, customer, key, digest string) {
		e, err := parseEncryption(&http.Request{TLS: &tls.ConnectionState{}, Header: http.Header{
			sseHeader: {algorithm}, kmsKeyHeader: {id}, kmsContextHeader: {context},
			ownKeyHeaders.algorithm: {customer}, ownKeyHeaders.key: {key}, ownKeyHeaders.md5: {digest}}})
		asked := algorithm+id+context+customer+key+digest != ""
		if err == nil && (asked != (e.Mode != metadata.Unencrypted) || (key != "") != (e.CustomerKey != nil) ||
			(id != "") != (e.KeyName != "") || strings.ContainsAny(e.KeyName, "/:%\n")) {
			t.Fatalf("parsed as %+v", e)
		}
	})
}
