package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// Decimal sizes are not multiples of a page or a block.
//
//test:smoke
func TestAClusterRunsWithSettingsAsPeopleTypeThem(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{host: "http://" + testcluster.MustReserve(t).Host(1) + "/", env: []string{
		"OBJ_SHARD_TLS=TRUE\r", "OBJ_LOG_LEVEL=INFO ", "OBJ_VERIFY_INTERVAL=7d", "OBJ_VERIFY_RATE_BYTES=1M", "OBJ_INLINE_BYTES=5kB",
		"OBJ_PUT_BUFFER_BYTES=0.1GB", "OBJ_GET_BUFFER_BYTES=70 MB", "OBJ_SHARD_BUFFER_BYTES=35M", "OBJ_META_CACHE_BYTES=50mb",
		"OBJ_DRIVE_BALLAST_BYTES=1MB", "OBJ_DRIVE_RESERVE_BYTES=10MB", "OBJ_DRIVE_SEGMENT_BYTES=4.5Mi",
	}})
	if info, err := os.Stat(filepath.Join(c.dir, "n1", "d1", "ballast")); err != nil || info.Size() != 1e6 {
		t.Errorf("the ballast does not have 1000000 bytes: %v", err)
	}
	cl := c.sdk(c.Nodes[0], 10)
	createBucket(t, cl, "typed")
	body := testrand.Bytes(9_000_000, 1, 2)
	for _, size := range []int{5000, 5001, len(body)} {
		key := strconv.Itoa(size)
		if err := errors.Join(putObject(t, cl, "typed", key, body[:size]), readBack(t, cl, "typed", key, digestBytes(body[:size]))); err != nil {
			t.Error(err)
		}
	}
}
