package s3

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/testenv"
	"objstore/s3/auth"
)

// runSigner runs a real client without the user's configuration and returns its output.
func runSigner(t *testing.T, program string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		testenv.Missing(t, "%s is not installed", program)
	}
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"PATH=/usr/bin:/bin", "LANG=C.UTF-8", "HOME=" + cmd.Dir, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ACCESS_KEY_ID=" + testKey, "AWS_SECRET_ACCESS_KEY=" + testSecret}
	out, err := cmd.CombinedOutput()
	if strings.Contains(string(out), "No module named 'boto3'") {
		testenv.Missing(t, "python3-boto3 is not installed")
	}
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return string(out)
}

func runBoto3(t *testing.T, cfg Config, scenario string) {
	t.Helper()
	script, err := filepath.Abs("testdata/signing.py")
	if err != nil {
		t.Fatal(err)
	}
	testenv.DependOn(t, script)
	runSigner(t, "/usr/bin/python3", script, scenario, strings.TrimPrefix(start(t, cfg).URL, "http://127.0.0.1:"))
}

func TestBoto3DefaultPresignedURLs(t *testing.T) {
	runBoto3(t, Config{SigV2: true, Domain: "s3.test"}, "presigned")
}

func TestBoto3SigV2Headers(t *testing.T) { runBoto3(t, Config{SigV2: true}, "header") }

func TestBoto3RecoversFromAWrongRegion(t *testing.T) { runBoto3(t, Config{}, "wrong_region") }

func fileOfSize(t *testing.T, size int) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(strings.Repeat("x", size)), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestS3cmdSigV2(t *testing.T) {
	ts := start(t, Config{SigV2: true})
	host := ts.Listener.Addr().String()
	s3cmd := func(args ...string) string {
		return runSigner(t, "s3cmd", append([]string{"--signature-v2", "--no-ssl", "--config=/dev/null", "--host=" + host, "--host-bucket=" + host}, args...)...)
	}
	// s3cmd falls back to V4 after some errors. Its debug output shows which version it used.
	out := s3cmd("--debug", "put", "--multipart-chunk-size-mb=5", fileOfSize(t, MinPartSize+1), "s3://bucket/a b+ü")
	if !strings.Contains(out, "Using signature v2") || strings.Contains(out, "Using signature v4") {
		t.Errorf("s3cmd did not keep to V2:\n%s", out)
	}
	link := strings.TrimSpace(s3cmd("signurl", "s3://bucket/a b+ü", "+3600"))
	if a := ts.send(t, ts.request(t, http.MethodGet, strings.TrimPrefix(link, ts.URL), nil)); len(a.body) != MinPartSize+1 {
		t.Errorf("%s: %s", link, a.code())
	}
}

func TestCurlWithoutContentSHA256(t *testing.T) {
	ts := start(t, Config{RelaxedV4: true, MaxRequests: 8})
	curl := func(want, path string, args ...string) {
		t.Helper()
		out := runSigner(t, "curl", append([]string{"-sS", "-w", "[%{http_code}]", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", testKey + ":" + testSecret, ts.URL + path}, args...)...)
		if !strings.Contains(out, want) {
			t.Errorf("curl %s %q: %.600s, want %s", path, args, out, want)
		}
	}
	const unsigned = "x-amz-content-sha256: UNSIGNED-PAYLOAD"
	large := fileOfSize(t, auth.MaxHashedBody+1)
	curl("[200]", "/second", "-XPUT")
	curl("[200]", "/bucket/dir/a%20b", "-XPUT", "--data-binary", "hello")
	curl("hello[200]", "/bucket/dir/a%20b")
	curl("<Key>dir/a b</Key>", "/bucket?prefix=dir/&list-type=2")
	curl("[200]", "/bucket/limit", "-XPUT", "--data-binary", "@"+fileOfSize(t, auth.MaxHashedBody))
	curl("[200]", "/bucket/large", "-T", large, "-H", unsigned, "-H", "x-amz-meta-a: 1", "-H", "x-amz-meta-a-b: 2")
	curl("SignatureDoesNotMatch", "/bucket/refused", "-XPUT", "--data-binary", "hello", "-u", testKey+":wrong")
	if strings.HasPrefix(runSigner(t, "curl", "--version"), "curl 7.") { // later versions send the header themselves
		curl("[200]", "/bucket?location")
		curl(unsigned, "/bucket/refused", "-T", fileOfSize(t, 5))
		curl(unsigned, "/bucket/refused", "-XPUT", "--data-binary", "@"+large)
	}
	ts.absent(t, "refused")
}
