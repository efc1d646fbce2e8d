package e2e

import (
	"net/http"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testrand"
)

func TestTheSettingsForDirectReadsAndMutexProfilesReachTheNode(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]struct {
		env    []string
		direct bool
		period string
	}{
		"defaults": {nil, true, "0"},
		"changed":  {[]string{"OBJ_DIRECT_READS=off", "OBJ_MUTEX_PROFILE_FRACTION=7"}, false, "7"},
	} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, options{nodes: 1, env: want.env})
			cl, body := c.sdk(c.Nodes[0], 3), testrand.Bytes(4<<20, 1, 1)
			createBucket(t, cl, "bucket")
			must.Succeed(t, putObject(t, cl, "bucket", "key", body))
			must.Succeed(t, readBack(t, cl, "bucket", "key", digestBytes(body)))
			direct, err := nodeMetric(c.Nodes[0], "objstore_drive_direct_read_bytes_total")
			if err != nil || ((direct > 0) != want.direct && readsDirectly(t)) {
				t.Errorf("%v bytes were read with O_DIRECT: %v", direct, err)
			}
			if profile := c.mutexProfile(t); !strings.Contains(profile, "sampling period="+want.period+"\n") {
				t.Errorf("want a sampling period of %s in:\n%.200s", want.period, profile)
			}
		})
	}
}

// readsDirectly reports whether the temporary folder's file system can tell what is cached, and has O_DIRECT.
func readsDirectly(t *testing.T) bool {
	var fs unix.Statfs_t
	must.Succeed(t, unix.Statfs(t.TempDir(), &fs))
	return fs.Type == unix.EXT4_SUPER_MAGIC || fs.Type == unix.XFS_SUPER_MAGIC
}

func (c *cluster) mutexProfile(t *testing.T) string {
	client := testclient.Client{AccessKey: c.AccessKey, SecretKey: c.SecretKey, Region: c.Region}
	resp, err := client.Do(t.Context(), http.MethodGet, c.Nodes[0].Admin+"/debug/pprof/mutex?debug=1", nil)
	must.Succeed(t, err)
	return string(resp.Body)
}
