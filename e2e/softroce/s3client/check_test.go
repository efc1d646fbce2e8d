package s3client

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// rdmaCheck runs the hardware check against the kernel's RC transport.
func (n *node) rdmaCheck(t *testing.T) {
	cmd := exec.CommandContext(testwait.Context(t, readyLimit), os.Getenv(binaryEnv), "admin", "diagnose", filepath.Join(t.TempDir(), "archive.tar.gz"),
		"--endpoint", "http://"+nodeAddr+":9001", "--no-speedtest", "--rdma-check", "--adapter", "rxe0@"+clientAddr(),
		"--check-gets", "8", "--check-size", "4MiB")
	cmd.Env = append(testcluster.Environ(), "AWS_ACCESS_KEY_ID="+n.accessKey, "AWS_SECRET_ACCESS_KEY="+n.secretKey)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
	for _, row := range []string{"PUT and GET", "relaxed ordering", "strict ordering", "revoked key", "stale key", "empty WRITE",
		"smaller MTU", "closed target", "firmware: wrong PSN", "firmware: no access right", "firmware: WRITE with unequal MTUs"} {
		if !regexp.MustCompile(`(?m)^PASS +` + row + ` \(rxe0:1 RC\)`).Match(out) {
			t.Errorf("the row %q did not pass", row)
		}
	}
}
