package softroce

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
)

const s3DiskMiB = 2048

// s3Script runs the client's tests on the last machine and, where there are two, an agent on the first.
const s3Script = `cd %[1]s; export S3CLIENT_BINARY=%[5]s
if [ $NODE = $NODES ]; then
  S3CLIENT_ROLE=driver timeout -k 5 %[2]d ./s3client.test -test.v -test.timeout=%[3]s -test.run '%[4]s'; rc=$?
  if [ $rc != 0 ] && [ -e /out/node.log ]; then tail -n 40 /out/node.log; fi
  exit $rc
fi
S3CLIENT_ROLE=agent ./s3client.test & agent=$!
until [ -e /out/rc.$NODES ]; do sleep 0.2; done; kill $agent; wait $agent
`

func s3Machines(t *testing.T, count int, skips bool) {
	t.Parallel()
	dir := root(t)
	needMachines(t)
	folder := t.TempDir()
	binary := build(t, dir, folder, "./e2e/softroce/s3client")
	ctx, cancel := context.WithTimeout(t.Context(), sideLimit+extraLimit)
	defer cancel()
	driver := sideLimit - afterDriver
	script := fmt.Sprintf(s3Script, folder, int(driver.Seconds()), driver-15*time.Second, "S3", binary)
	out, err := machines(ctx, t, dir, "-n", fmt.Sprint(count), "-d", fmt.Sprint(s3DiskMiB), "-t", fmt.Sprint(int(sideLimit.Seconds())),
		"-o", filepath.Join(folder, "out"), "--", script)
	shown := show(t, out)
	if err != nil || shown < 2 || !skips && strings.Contains(string(out), "--- SKIP") {
		t.Fatalf("the machines ended with %v after %d tests:\n%s", err, shown, out)
	}
	t.Logf("%s", out)
}

// TestS3OverConnectionsOnOneMachine: a node and a client on one machine, which the link's faults do not reach.
func TestS3OverConnectionsOnOneMachine(t *testing.T) {
	s3Machines(t, 1, true)
}

// TestS3OverConnectionsOnTwoMachines: the same and all faults, over a link.
func TestS3OverConnectionsOnTwoMachines(t *testing.T) {
	testcluster.Soak(t)
	s3Machines(t, 2, false)
}
