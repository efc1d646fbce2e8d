package crowd

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// Both programs are told not to retry.
func TestRealProgramsMayBeSlow(t *testing.T) {
	testcluster.Soak(t)
	c := startCluster(t, layout{4, "2+2", false})
	t.Run("boto3", c.testBoto3Pauses)
	t.Run("aws", c.testAWSWithLimitedBandwidth)
}

// runProgram runs a program as the cluster's user, with the AWS configuration in dir.
func (c *cluster) runProgram(ctx context.Context, dir, program string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, patience.Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "AWS_CONFIG_FILE=" + dir + "/config",
		"AWS_ACCESS_KEY_ID=" + c.user.accessKey, "AWS_SECRET_ACCESS_KEY=" + c.user.secretKey,
		"AWS_DEFAULT_REGION=" + region, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_RETRY_MODE=standard", "AWS_MAX_ATTEMPTS=1"}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, testcluster.Tail(string(out)))
	}
	return nil
}

// A data loader stops reading its streams during a checkpoint.
func (c *cluster) testBoto3Pauses(t *testing.T) {
	python, dir := testcluster.Python(t, "boto3"), t.TempDir()
	const objects = 4
	c.storeLarge(t, objects)
	for i := range objects {
		must.Succeed(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), largeObject(i).body, 0o600))
	}
	c.runLoad(t, objects, pace{}, func(cl *client) error {
		cl.arrive()
		o := largeObject(cl.number)
		return c.runProgram(t.Context(), dir, python, "testdata/paused_streams.py", c.gateway.S3(),
			o.bucket, o.key, filepath.Join(dir, fmt.Sprint(cl.number)))
	})
}

// Six commands upload 48 parts at once, each at about 256 KiB/s. Two more download.
func (c *cluster) testAWSWithLimitedBandwidth(t *testing.T) {
	aws := testenv.Program(t, "aws")
	const downloads = 2
	c.storeLarge(t, downloads)
	dir, uploads := t.TempDir(), make([]object, 6)
	must.Succeed(t, os.WriteFile(dir+"/config", []byte("[default]\ns3 =\n  max_bandwidth = 2MB/s\n"), 0o600))
	file := func(number int) string { return filepath.Join(dir, fmt.Sprint(number)) }
	for i := range uploads {
		uploads[i] = object{"crowd", fmt.Sprint("aws/", i), content(i, largeBytes)}
		must.Succeed(t, os.WriteFile(file(i), uploads[i].body, 0o600))
	}
	cp := func(from, to string) error {
		return c.runProgram(t.Context(), dir, aws, "--endpoint-url", c.gateway.S3(), "s3", "cp",
			"--only-show-errors", from, to)
	}
	c.runLoad(t, len(uploads)+downloads, pace{}, func(cl *client) error {
		cl.arrive()
		if cl.number < len(uploads) {
			return cp(file(cl.number), "s3:/"+uploads[cl.number].path())
		}
		o := largeObject(cl.number - len(uploads))
		if err := cp("s3:/"+o.path(), file(cl.number)); err != nil {
			return err
		}
		got, err := os.ReadFile(file(cl.number))
		if err != nil {
			return err
		}
		return verify(bytes.NewReader(got), o.body)
	})
	c.readBack(t, uploads)
}
