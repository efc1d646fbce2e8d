package compat

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/format"
	"objstore/internal/test/must"
)

// finalizeCommand is what every refusal below the serving level must name.
const finalizeCommand = "objstore admin upgrade finalize"

// open starts stopped nodes with this version, as an operator does with the folders of a release.
// Below the serving level, the nodes must refuse to serve until the upgrade is finalized.
func (c *testCluster) open(from version, nodes ...*node) {
	c.t.Helper()
	c.startAll(current, nodes...)
	c.finalize(from)
}

// finalize waits until the running nodes serve. Below the serving level, it first checks their
// refusals and finalizes the upgrade.
func (c *testCluster) finalize(from version) {
	c.t.Helper()
	if from.level() < format.Serving {
		c.expectGateClosed(from)
		c.awaitUpgradeStatus(from, 0)
		c.running()[0].expectOutput(c.t, fmt.Sprint("FINALIZED: the cluster is at format level ", format.Newest), "upgrade", "finalize")
	}
	c.awaitReady()
}

// expectGateClosed checks that every running node is alive, serves nothing, and says what to run.
func (c *testCluster) expectGateClosed(from version) {
	t := c.t
	t.Helper()
	for _, n := range c.running() {
		c.poll(n.Name+" to ask for the upgrade", func() error { return n.probe(t.Context(), "/-/ready", http.StatusServiceUnavailable, finalizeCommand) })
		must.Succeed(t, n.probe(t.Context(), "/-/live", http.StatusOK, ""))
		must.Succeed(t, n.probe(t.Context(), "/"+bucketName(0), http.StatusServiceUnavailable, finalizeCommand))
		once := func(o *s3.Options) { o.RetryMaxAttempts = 1 }
		_, listErr := n.s3.ListBuckets(t.Context(), nil, once)
		_, deleteErr := n.s3.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(bucketName(0)), Key: new("old/segment")}, once)
		for _, err := range []error{listErr, deleteErr} {
			if err == nil || !strings.Contains(err.Error(), "StatusCode: 503") || !strings.Contains(err.Error(), finalizeCommand) {
				t.Fatalf("%s answers an S3 request at level %d with %v", n.Name, from.level(), err)
			}
		}
	}
}

// awaitUpgradeStatus waits until every running node reports the release's level, and this many
// members that do not answer.
func (c *testCluster) awaitUpgradeStatus(from version, silent int) {
	c.t.Helper()
	for _, n := range c.running() {
		c.poll("the upgrade status of "+n.Name, func() error {
			status, err := n.admin.UpgradeStatus(c.t.Context())
			if err != nil {
				return err
			}
			if status.Format != from.level() {
				c.t.Fatalf("%s reports level %d, want %d", n.Name, status.Format, from.level())
			}
			if blockers := status.Blockers(); len(blockers) != silent {
				return fmt.Errorf("finalizing is blocked by %q", blockers)
			}
			return nil
		})
	}
}

// probe sends an unsigned GET to the S3 port, and compares the status and a part of the body.
func (n *node) probe(ctx context.Context, path string, status int, text string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, n.S3()+path, nil)
	if err != nil {
		return err
	}
	request.Close = true
	response, err := (&http.Client{Transport: n.TLS.Transport()}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && (response.StatusCode != status || !strings.Contains(string(answer), text)) {
		err = fmt.Errorf("%s answers %s with %s: %s", n.Name, path, response.Status, answer)
	}
	return err
}
