package apps

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/test/patience"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

// presignedURLs is the output of the presigning scripts. All URLs are for the same key.
type presignedURLs struct {
	Put        string `json:"put"`
	Get        string `json:"get"`
	Attachment string `json:"attachment"` // a GET that overrides Content-Disposition
	Part       string `json:"part"`
}

func testBoto3Presigned(f *fixture) {
	testPresigned(f, func(args ...string) []byte { return f.python("boto3_presign.py", args...) })
}

func testJavaScriptPresigned(f *fixture, version string) {
	node := testenv.Program(f, "node")
	f.env = append(f.env, "NODE_PATH="+testenv.AppTool(f, "node/node_modules"))
	testPresigned(f, func(args ...string) []byte {
		return f.run(node, append([]string{f.script("presign_" + version + ".cjs"), f.endpoint, f.bucket}, args...)...)
	})
}

// testPresigned uses the URLs that presign prints for a key, an upload ID and a Content-Disposition.
func testPresigned(f *fixture, presign func(args ...string) []byte) {
	const disposition = `attachment; filename="a b+c.txt"`
	f.createBucket()
	upload, err := f.verifier.CreateMultipartUpload(f.Context(), &s3.CreateMultipartUploadInput{Bucket: &f.bucket, Key: aws.String(escapedKey)})
	f.check(err)
	var urls presignedURLs
	f.check(json.Unmarshal(presign(escapedKey, *upload.UploadId, disposition), &urls))

	data := testrand.Bytes(300_000, "object")
	f.request(http.MethodPut, urls.Put, data)
	f.requireTree(f.readObjects(""), tree{escapedKey: data})
	body, _ := f.request(http.MethodGet, urls.Get, nil)
	f.requireBytes("GET", body, data)
	if _, header := f.request(http.MethodGet, urls.Attachment, nil); header.Get("Content-Disposition") != disposition {
		f.Errorf("Content-Disposition is %q, want %q", header.Get("Content-Disposition"), disposition)
	}
	if response, _ := f.send(http.MethodPut, strings.Replace(urls.Put, "/folder/", "/other/", 1), nil); response.StatusCode != http.StatusForbidden {
		f.Errorf("PUT to a key that was not signed: %s, want 403", response.Status)
	}

	part := testrand.Bytes(200_000, "part")
	_, header := f.request(http.MethodPut, urls.Part, part)
	_, err = f.verifier.CompleteMultipartUpload(f.Context(), &s3.CompleteMultipartUploadInput{
		Bucket: &f.bucket, Key: upload.Key, UploadId: upload.UploadId,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: aws.Int32(1), ETag: aws.String(header.Get("ETag"))}}},
	})
	f.check(err)
	f.requireTree(f.readObjects(""), tree{escapedKey: part})
}

// request sends a request without an Authorization header and requires status 200.
func (f *fixture) request(method, url string, data []byte) ([]byte, http.Header) {
	f.Helper()
	response, body := f.send(method, url, data)
	if response.StatusCode != http.StatusOK {
		f.Fatalf("%s %s: %s\n%s", method, url, response.Status, body)
	}
	return body, response.Header
}

func (f *fixture) send(method, url string, data []byte) (*http.Response, []byte) {
	f.Helper()
	if !strings.HasPrefix(url, f.endpoint+"/") {
		f.Fatalf("URL %q does not point to %s", url, f.endpoint)
	}
	request, err := http.NewRequestWithContext(f.Context(), method, url, bytes.NewReader(data))
	f.check(err)
	response, err := (&http.Client{Timeout: patience.Limit}).Do(request)
	f.check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	f.check(err)
	return response, body
}
