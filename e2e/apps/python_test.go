package apps

import (
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

// python runs a script from testdata. Its first two arguments are the endpoint and the bucket.
func (f *fixture) python(script string, args ...string) []byte {
	f.Helper()
	return f.run(testenv.AppTool(f, "conda/bin/python"), append([]string{f.script(script), f.endpoint, f.bucket}, args...)...)
}

func testPyArrow(f *fixture) {
	f.createBucket()
	f.python("pyarrow_dataset.py")
	f.requireTree(f.readObjects("dataset/"), f.readTree("downloaded"))
}

func testFsspec(f *fixture) {
	files := sampleTree(6)
	f.writeTree("source", files)
	url := strings.TrimSpace(string(f.python("fsspec_files.py", escapedKey)))
	f.requireTree(f.readTree("downloaded"), files)
	files.rename("a b", "moved")
	files["large"] = append(files["large"], "appended"...)
	delete(files, "empty")
	f.requireTree(f.readObjects("tree/"), files)
	f.requireMultipart("tree/large")
	body, _ := f.request(http.MethodGet, url, nil)
	f.requireBytes("url()", body, files[escapedKey])
}

func testBoto3Regions(f *fixture) {
	files := tree{"eu-west-1": testrand.Bytes(9<<20, "multipart"), "auto": testrand.Bytes(1000, "single")}
	f.writeTree("source", files)
	f.python("boto3_regions.py")
	f.requireTree(f.readTree("downloaded"), files)
	f.requireTree(f.readObjects(""), files)
	f.requireMultipart("eu-west-1")
}

func testControlCharacters(f *fixture) {
	f.createBucket()
	f.python("boto3_control_characters.py")

	// rclone asks for encoding-type=url only after a listing without it has failed to parse.
	_, err := f.verifier.PutObject(f.Context(), &s3.PutObjectInput{Bucket: &f.bucket, Key: new("part\x01")})
	f.check(err)
	listed := f.run(testenv.Program(f, "rclone"), "lsf", "--low-level-retries=1",
		"--s3-provider=Other", "--s3-env-auth", "--s3-endpoint", f.endpoint, ":s3:"+f.bucket)
	f.requireBytes("rclone's listing", listed, []byte("part\u2401\n")) // its symbol for the character
}
