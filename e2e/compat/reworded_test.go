package compat

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// buildReworded builds this version with a prefix before every error text.
func buildReworded(t *testing.T) string {
	dir := t.TempDir()
	replace := map[string]string{}
	for file, call := range map[string]string{"oerr/oerr.go": "Err: fmt.Errorf(", "format/frozentext/frozentext.go": "return fmt.Sprintf("} {
		path, err := filepath.Abs("../../internal/" + file)
		must.Succeed(t, err)
		replace[path] = filepath.Join(dir, filepath.Base(file))
		source := bytes.Replace(must.ReadFile(t, path), []byte(call), []byte(call+`"in other words, "+`), 1)
		must.Succeed(t, os.WriteFile(replace[path], source, 0o600))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(dir+"/overlay.json", overlay, 0o600))
	must.Succeed(t, testcluster.GoBuild("-overlay", dir+"/overlay.json", "-o", dir+"/objstore", "objstore/cmd/objstore"))
	return dir + "/objstore"
}

// refuseAndCompare has apply refuse a command in every group, and then compares the replicas.
func (c *testCluster) refuseAndCompare(via *node) {
	via.expectFailure(c.t, `there is no user "nobody"`, "user", "disable", "nobody")
	for i := range groupCount {
		if _, err := via.s3.DeleteBucket(c.t.Context(), &s3.DeleteBucketInput{Bucket: new(bucketName(i))}); err == nil {
			c.t.Fatal("a bucket with an object was deleted")
		}
	}
	c.compareReplicas()
}

// A killed node replays its logs of level 5, with their refusals and hash checks, under a binary that
// words them differently. That stops its replicas at level 5, and must not at level 6.
func TestABinaryWithOtherErrorTextsKeepsItsReplicasOnlyAtLevel6(t *testing.T) {
	testcluster.Soak(t)
	const reworded version = "reworded"
	binaries[reworded] = buildReworded(t)
	for name, finalize := range map[string]bool{"level 5": false, "level 6": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			n1, n2 := c.nodes[0], c.nodes[1]
			c.bootstrap(previous, current, current, current)
			for i := range groupCount {
				manifest{}.writer(t, n1, bucketName(i))
				_, err := n1.s3.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new(bucketName(i)), Key: new("object")})
				must.Succeed(t, err)
			}
			c.awaitHealthy()
			c.refuseAndCompare(n1)
			c.refuseAndCompare(n2)
			c.stop(syscall.SIGTERM, n1)
			c.restart(current, n1)
			c.awaitHealthy()
			if finalize {
				n1.expectOutput(t, "level 6", "upgrade", "finalize")
			}
			c.stop(syscall.SIGKILL, n2)
			c.startAll(reworded, n2)
			if !finalize {
				must.Succeed(t, c.harness.Await(t.Context(), "a stopped replica", func() error {
					if !bytes.Contains(must.ReadFile(t, n2.Log), []byte("hash mismatch")) {
						return errors.New("there is none")
					}
					return nil
				}))
				return
			}
			c.awaitReady()
			c.compareReplicas()
			c.refuseAndCompare(n1)
			c.refuseAndCompare(n2)
			for _, n := range c.nodes {
				n.checkNoMismatch(t)
				if bytes.Contains(must.ReadFile(t, n.Log), []byte("hash_disagreement")) {
					t.Errorf("%s logged a disagreement", n.Name)
				}
			}
		})
	}
}
