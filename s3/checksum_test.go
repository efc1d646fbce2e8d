package s3

import (
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/minio/minio-go/v7"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

// laterChecksums are the algorithms of format level 4, as minio-go computes them.
var laterChecksums = map[string]minio.ChecksumType{"SHA512": minio.ChecksumSHA512, "MD5": minio.ChecksumMD5,
	"XXHASH64": minio.ChecksumXXHash64, "XXHASH3": minio.ChecksumXXHash3, "XXHASH128": minio.ChecksumXXHash128}

func rawChecksum(name, data string) string {
	return string(laterChecksums[name].ChecksumBytes([]byte(data)).Raw())
}

func checksumOf(name, data string) string { return base64Text(rawChecksum(name, data)) }

func TestEveryAlgorithmOfTheSDKIsSupported(t *testing.T) {
	for _, name := range types.ChecksumAlgorithm("").Values() {
		if a := algorithmByName(string(name)); a == nil || algorithmByID(a.id) != a || a.create().Size() != a.size {
			t.Errorf("%s: %+v", name, a)
		}
	}
	// The reference implementation's values for no input, in its canonical byte order.
	for name, want := range map[string]string{"XXHASH64": "ef46db3751d8e999", "XXHASH3": "2d06800538d394c2",
		"XXHASH128": "99aa06d3014798d86001c324468d497f"} {
		if got := hex.EncodeToString(algorithmByName(name).create().Sum(nil)); got != want {
			t.Errorf("%s is %s, expected %s", name, got, want)
		}
	}
}

// expectChecksum requires that every way to ask for an object's checksum gives this one.
func (s *teamServer) expectChecksum(key, name, value string, mode sseMode) {
	s.t.Helper()
	kind, path := typeName(strings.Contains(value, "-")), "/bucket/"+key
	for _, method := range []string{"HEAD ", "GET "} {
		h := s.expect(s.root, "(200)", method+path, "", slices.Concat(mode.access, []string{"x-amz-checksum-mode", "ENABLED"})...).Header
		if h.Get("x-amz-checksum-"+name) != value || h.Get("x-amz-checksum-type") != kind {
			s.t.Errorf("%s%s: %v, expected %s %s", method, path, h, name, value)
		}
	}
	a := s.expect(s.root, "(200)", "GET "+path+"?attributes", "", slices.Concat(mode.access, []string{"x-amz-object-attributes", "Checksum"})...)
	if base, _, _ := strings.Cut(value, "-"); a.element("Checksum"+name) != base {
		s.t.Errorf("attributes of %s: %s", path, a.body)
	}
	for _, listing := range []string{"list-type=2", "versions"} {
		a := s.expect(s.root, "(200)", "GET /bucket?"+listing+"&prefix="+key, "")
		if a.element("ChecksumAlgorithm") != name || a.element("ChecksumType") != kind {
			s.t.Errorf("%s of %s: %s", listing, path, a.body)
		}
	}
}

func eachLaterChecksum(t *testing.T, test func(s *teamServer, name, header string, mode sseMode)) {
	for modeName, mode := range sseModes {
		t.Run(modeName, func(t *testing.T) {
			s := startEncrypting(t)
			s.setBucketPolicy(allowing("s3:PutObject", "bucket/form", toEveryone))
			for name := range laterChecksums {
				test(s, name, "x-amz-checksum-"+strings.ToLower(name), mode)
			}
		})
	}
}

//test:race-soak
func TestLaterChecksumsOfWholeObjects(t *testing.T) {
	eachLaterChecksum(t, func(s *teamServer, name, header string, mode sseMode) {
		create := func(headers ...string) []string { return slices.Concat(mode.create, headers) }
		for _, size := range []int{0, 100, streamedSize} {
			data := string(random(size))
			right, wrong := checksumOf(name, data), checksumOf(name, "other")

			s.expect(s.root, "BadDigest", "PUT /bucket/put", data, create(header, wrong)...)
			if a := s.expect(s.root, "(200)", "PUT /bucket/put", data, create(header, right)...); a.Header.Get(header) != right {
				s.t.Errorf("PUT with %s: %v", name, a.Header)
			}
			s.expectChecksum("put", name, right, mode)

			for code, value := range map[string]string{"BadDigest": wrong, "(200)": right} {
				body := signerOf(s.root).Chunked([]byte(data), 64<<10, "", []authtest.Trailer{{Name: header, Value: value}})
				r := s.request(s.t, "PUT", "/bucket/trailer", body, create("x-amz-trailer", header, "x-amz-decoded-content-length", fmt.Sprint(size))...)
				signerOf(s.root).Sign(r, "STREAMING-UNSIGNED-PAYLOAD-TRAILER")
				s.expectOf(code, r)
			}
			s.expectChecksum("trailer", name, right, mode)

			s.postForm("BadDigest", data, create(header, wrong)...)
			s.postForm("(204)", data, create(header, right, "x-amz-checksum-algorithm", name)...)
			s.expectChecksum("form", name, right, mode)

			s.expect(s.root, "(200)", "PUT /bucket/copy", "", slices.Concat(create("x-amz-copy-source", "bucket/put"), mode.source)...)
			s.expectChecksum("copy", name, right, mode)
		}
		s.expect(s.root, "(200)", "PUT /bucket/copy", "", create("x-amz-copy-source", "bucket/key", "x-amz-checksum-algorithm", name)...)
		s.expectChecksum("copy", name, checksumOf(name, "data"), mode)

		batch := s.encode(batchOf("copy"))
		s.expect(s.root, "BadDigest", postBatch, batch, header, checksumOf(name, "other"))
		if a := s.batch(s.root, batchOf("copy"), slices.Concat(mode.access, []string{header, checksumOf(name, batch)})...); a.bodies[0] != "data" {
			s.t.Errorf("batch: %+v", a.results)
		}
	})
}

//test:race-soak
func TestLaterChecksumsOfMultipartUploads(t *testing.T) {
	first := string(random(MinPartSize))
	eachLaterChecksum(t, func(s *teamServer, name, header string, mode sseMode) {
		access := func(headers ...string) []string { return slices.Concat(mode.access, headers) }
		create := slices.Concat(mode.create, []string{"x-amz-checksum-algorithm", name})
		s.expect(s.root, "InvalidRequest", "POST /bucket/parts?uploads", "", append(create, "x-amz-checksum-type", "FULL_OBJECT")...)
		upload := s.beginUpload(s.root, create...)
		sums := []string{checksumOf(name, first), checksumOf(name, "data")}
		s.expect(s.root, "BadDigest", "PUT "+upload+"&partNumber=1", "data", access(header, sums[0])...)
		etags := []string{
			s.expect(s.root, "(200)", "PUT "+upload+"&partNumber=1", first, access(header, sums[0])...).Header.Get("ETag"),
			s.expect(s.root, "(200)", "PUT "+upload+"&partNumber=2", "", access("x-amz-copy-source", "bucket/key")...).element("ETag"),
		}
		if a := s.expect(s.root, "(200)", "GET "+upload+"&part-number-marker=1", "", mode.access...); a.element("Checksum"+name) != sums[1] {
			s.t.Errorf("ListParts: %s", a.body)
		}
		list := func(second string) string {
			const part = "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag><Checksum%[3]s>%[4]s</Checksum%[3]s></Part>"
			return "<CompleteMultipartUpload>" + fmt.Sprintf(part, 1, etags[0], name, sums[0]) + fmt.Sprintf(part, 2, etags[1], name, second) +
				"</CompleteMultipartUpload>"
		}
		almost := []byte(rawChecksum(name, "data"))
		almost[len(almost)-1]++
		whole := checksumOf(name, rawChecksum(name, first)+rawChecksum(name, "data")) + "-2"
		s.expect(s.root, "InvalidPart", "POST "+upload, list(base64.StdEncoding.EncodeToString(almost)), mode.access...)
		s.expect(s.root, "BadDigest", "POST "+upload, list(sums[1]), access(header, sums[0]+"-2")...)
		for range 2 { // a retry gets the same answer
			if a := s.expect(s.root, "(200)", "POST "+upload, list(sums[1]), access(header, whole)...); a.element("Checksum"+name) != whole {
				s.t.Errorf("Complete: %s, expected %s", a.body, whole)
			}
		}
		s.expectChecksum("parts", name, whole, mode)
		if a := s.expect(s.root, "(206)", "GET /bucket/parts?partNumber=2", "", access("x-amz-checksum-mode", "ENABLED")...); a.Header.Get(header) != sums[1] {
			s.t.Errorf("part 2: %v", a.Header)
		}
	})
}

// The SDK computes only SHA512 by itself. Over HTTPS it sends it as a trailer.
func TestTheSDKUsesLaterChecksums(t *testing.T) {
	s := startEncrypting(t)
	c := s.sdk(s.root)
	bucket := aws.String("bucket")
	key := aws.String("sdk")
	sum := sha512.Sum512([]byte("data"))
	s.check(c.PutObject(t.Context(), &awss3.PutObjectInput{Bucket: bucket, Key: key, Body: strings.NewReader("data"),
		ChecksumAlgorithm: types.ChecksumAlgorithmSha512}))
	s.expectChecksum(*key, "SHA512", base64Text(string(sum[:])), sseMode{})

	want := checksumOf("XXHASH128", "data")
	s.check(c.PutObject(t.Context(), &awss3.PutObjectInput{Bucket: bucket, Key: key, Body: strings.NewReader("data"), ChecksumXXHASH128: &want}))
	head, err := c.HeadObject(t.Context(), &awss3.HeadObjectInput{Bucket: bucket, Key: key, ChecksumMode: types.ChecksumModeEnabled})
	if err != nil || aws.ToString(head.ChecksumXXHASH128) != want {
		t.Errorf("%+v, %v", head, err)
	}
}

func TestLaterChecksumsVerifyAnRDMAUpload(t *testing.T) {
	ts, _ := startRDMA(t, rdma.Config{}, &memory{b: []byte("data")})
	for name := range laterChecksums {
		for data, code := range map[string]string{"data": "(200)", "": "BadDigest"} {
			if a := ts.rdmaDo(t, "PUT", "/bucket/k", rdma.HeaderToken, tokenOf(4), "x-amz-checksum-"+name, checksumOf(name, data)); a.code() != code {
				t.Errorf("%s of %q: %d %s", name, data, a.StatusCode, a.body)
			}
		}
	}
}

func TestEveryWriteTakesTheLaterChecksums(t *testing.T) {
	s := startTeam(t)
	s.setBucketPolicy(allowing("s3:PutObject", "bucket/form", toEveryone))
	upload := s.beginUpload(s.root)
	for name := range laterChecksums {
		sum := []string{"x-amz-checksum-" + strings.ToLower(name), checksumOf(name, "data")}
		s.expect(s.root, "(200)", "PUT /bucket/new", "data", sum...)
		s.expect(s.root, "(200)", "PUT "+upload+"&partNumber=1", "data", sum...)
		s.expect(s.root, "(200)", "POST /bucket/new?uploads", "", "x-amz-checksum-algorithm", name)
		s.expect(s.root, "(200)", "PUT /bucket/new", "", "x-amz-copy-source", "bucket/key", "x-amz-checksum-algorithm", name)
		s.postForm("(204)", "data", sum...)
		s.expect(s.root, "(200)", postBatch, s.encode(batchOf("key")), sum[0], checksumOf(name, s.encode(batchOf("key"))))
	}
	s.expect(s.root, "BadDigest", "PUT /bucket/new", "data", "x-amz-checksum-md5", checksumOf("MD5", "other"))
}

//test:race-soak
func TestAnUploadOfMaxPartsWithSHA512Completes(t *testing.T) {
	s, sum := startTeam(t), sha512.Sum512(nil)
	id, err := s.store.CreateUpload(t.Context(), &object.CreateUploadRequest{Bucket: "bucket", Key: "k", Algorithm: metadata.SHA512, Composite: true})
	s.check(id, err)
	complete := &object.CompleteRequest{Bucket: "bucket", Key: "k", UploadID: id}
	sealed := object.Sealed{ETag: strings.Repeat("e", 32), Checksums: []metadata.Checksum{{Algorithm: metadata.SHA512, Value: sum[:]}}}
	for n := 1; n <= metadata.MaxParts; n++ {
		s.check(s.store.PutPart(t.Context(), &object.PutPartRequest{Bucket: "bucket", Key: "k", UploadID: id, Number: n,
			Body: object.Body{Reader: strings.NewReader(""), Seal: func() (object.Sealed, error) { return sealed, nil }}}))
		complete.Parts = append(complete.Parts, metadata.CompletePart{Number: uint16(n), ETag: sealed.ETag, Checksum: sum[:]})
	}
	other := sha512.Sum512([]byte("other"))
	complete.Parts[7].Checksum = other[:]
	if _, err := s.store.Complete(t.Context(), complete); !oerr.Is(err, oerr.InvalidPart) {
		t.Errorf("apply has accepted another part: %v", err)
	}
	complete.Parts[7].Checksum = sum[:]
	s.check(s.store.Complete(t.Context(), complete))
}
