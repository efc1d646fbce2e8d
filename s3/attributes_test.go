package s3

import (
	"crypto/hmac"
	"crypto/sha1"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/metadata"
)

func TestGetObjectAttributesPagesThroughParts(t *testing.T) {
	ts, parts := startEngine(t), [][]byte{random(MinPartSize), random(7)}
	client, completed := awsClient(t, ts), ts.uploadParts(t, "/bucket/key", "CRC32", parts...)
	in := &awss3.GetObjectAttributesInput{Bucket: new("bucket"), Key: new("key"), ObjectAttributes: types.ObjectAttributesEtag.Values(), MaxParts: new(int32(1))}
	for i, data := range parts {
		out, err := client.GetObjectAttributes(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}
		if "&quot;"+*out.ETag+"&quot;" != completed.element("ETag") || *out.ObjectSize != MinPartSize+7 || out.StorageClass != types.StorageClassStandard ||
			*out.Checksum.ChecksumCRC32+"-2" != completed.element("ChecksumCRC32") || out.Checksum.ChecksumType != types.ChecksumTypeComposite {
			t.Errorf("%+v does not describe %s", out, completed.body)
		}
		page := out.ObjectParts
		if *page.TotalPartsCount != 2 || *page.IsTruncated != (i == 0) || len(page.Parts) != 1 {
			t.Fatalf("page %d: %+v", i, page)
		}
		part := page.Parts[0]
		read := ts.expectCode(t, "(206)", "HEAD", "/bucket/key?partNumber="+strconv.Itoa(int(*part.PartNumber)), "")
		if *part.Size != int64(len(data)) || *part.Size != read.ContentLength || *part.ChecksumCRC32 != crcB64(data) {
			t.Errorf("page %d: %+v", i, part)
		}
		in.PartNumberMarker = page.NextPartNumberMarker
	}
}

func TestGetObjectAttributesSelectsFieldsAndChecksConditions(t *testing.T) {
	ts := startEngine(t)
	etag := ts.expectOK(t, "PUT", "/bucket/key", "data").Header.Get("ETag")
	const target, attributes = "/bucket/key?attributes", "x-amz-object-attributes"
	for _, a := range []answer{
		ts.expectOK(t, "GET", target, "", attributes, "objectsize, OBJECTPARTS,Checksum", "If-Match", etag),
		ts.doPresigned(t, "GET", target+"&"+attributes+"=Checksum&"+attributes+"=ObjectSize", ""),
	} {
		if !strings.HasSuffix(string(a.body), `</Checksum><ObjectSize>4</ObjectSize></GetObjectAttributesResponse>`) || a.element("ETag") != "" || a.Header.Get("Last-Modified") == "" {
			t.Errorf("%v %s", a.Header, a.body)
		}
	}
	ts.expectCode(t, "(304)", "GET", target, "", attributes, "ETag", "If-None-Match", etag)
	ts.expectCode(t, "PreconditionFailed", "GET", target, "", attributes, "ETag", "If-Match", "other")
	ts.expectCode(t, "InvalidArgument", "GET", target, "")
	ts.expectCode(t, "InvalidArgument", "GET", target, "", attributes, "Color")
	ts.expectCode(t, "NoSuchKey", "GET", "/bucket/absent?attributes", "", attributes, "ETag")
}

func FuzzAttributesRequest(f *testing.F) {
	for _, number := range []string{"", "0", "2", "-1", "2147483647"} {
		f.Add("ETag,ObjectParts", number, number)
	}
	f.Fuzz(func(t *testing.T, names, maxParts, marker string) {
		req, err := parseAttributesRequest(http.Header{"X-Amz-Object-Attributes": {names}, "X-Amz-Max-Parts": {maxParts}, "X-Amz-Part-Number-Marker": {marker}})
		if err != nil {
			return
		}
		var x xmlBuf
		x.objectParts(&metadata.Version{Parts: make([]metadata.Part, 3)}, req.partMarker, req.maxParts)
		if strings.Count(string(x.b), "<Part>") != min(req.maxParts, max(0, 3-req.partMarker)) {
			t.Errorf("%+v: %s", req, x.b)
		}
	})
}

func TestV2AttributesURLCannotDownloadTheObject(t *testing.T) {
	ts := start(t, Config{SigV2: true})
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	expires, mac := itoa(time.Now().Add(time.Hour).Unix()), hmac.New(sha1.New, []byte(testSecret))
	mac.Write([]byte("GET\n\n\n" + expires + "\nx-amz-object-attributes:ETag\n/bucket/key"))
	query := url.Values{"AWSAccessKeyId": {testKey}, "Expires": {expires}, "Signature": {b64(mac.Sum(nil))}, "x-amz-object-attributes": {"ETag"}}
	for suffix, want := range map[string]string{"&attributes": "(200)", "": "AccessDenied"} {
		if a := ts.send(t, ts.request(t, "GET", "/bucket/key?"+query.Encode()+suffix, nil)); a.code() != want {
			t.Errorf("%q: %d %s, expected %s", suffix, a.StatusCode, a.body, want)
		}
	}
}
